"""An undo whose answer was lost is not checked as if it were a second one."""

from orb.container import Security
from orb.spec import ContainerSpec, TaskSpec
from orb.v1 import control_pb2 as pb
from tests.api.test_service import apply_request
from tests.factories import a_service_spec, an_app_spec
from tests.serving import serve


def test_a_retry_gets_the_first_answer_although_the_way_back_is_forbidden(tmp_path):
    async def story(served):
        control = served.control()
        await control.SetTrust(pb.SetTrustRequest(allow=["privileged"]))
        for privileged in (False, True):
            container = ContainerSpec(image="app:v1", security=Security(privileged=privileged))
            service = a_service_spec(task=TaskSpec(container=container))
            await control.Apply(apply_request(an_app_spec(service)))
        await control.SetTrust(pb.SetTrustRequest(deny=["privileged"]))
        undo = pb.UndoRequest(app={"app": "shop"}, expected_release=2, client="c", sequence=1)
        return [await control.Undo(undo) for _ in range(2)]

    first, retry = serve(tmp_path, story)
    assert (first.release, retry) == (3, first)
