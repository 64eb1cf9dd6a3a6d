"""The three-node Compose file, and the example application."""

from compose import Project
from images import EXAMPLE
from network import redis_increments, request
from support import DIST, code_blocks, scratch, wait_for

CLUSTER = DIST / "compose.yaml"
NODES = ["node-1", "node-2", "node-3"]


def test_three_nodes_keep_their_data_when_recreated(container, network):
    project = Project(container, network, [CLUSTER])

    def up():
        started = project.up()
        for name in NODES:
            started[name].wait_until_succeeds("atoll", "status", "--check")
            port, redis = project.services[name]["ports"]
            assert port["host_ip"] == redis["host_ip"] == "127.0.0.1"
            assert request(started[name].address, port["target"], "/v1/openapi.json")[0] == 200
        return [started[name] for name in NODES]

    nodes = up()
    nodes[0].run("sh", "-c", "atoll set hello world --deadline 30s")
    password = nodes[0].run("sh", "-c", "atoll password create trial --deadline 30s")
    port = project.services["node-2"]["ports"][1]["target"]
    wait_for("database 0", lambda: redis_increments(nodes[1].address, port, password))
    assert [node.stop() for node in nodes] == [0, 0, 0]
    first, second, _ = up()
    first.stop()
    assert second.run("sh", "-c", "atoll get hello --output raw --deadline 30s") == "world"


def test_the_manuals_service_has_a_profile_and_a_password(container, network, tmp_path):
    (service,) = code_blocks("deploy/containers.md", "yaml")
    (tmp_path / "app.yaml").write_text(service)
    password = "atoll_" + "5e" * 32
    files = [CLUSTER, tmp_path / "app.yaml"]
    project = Project(container, network, files, ATOLL_TRIAL_PASSWORD=password)
    # The command line stands in for the application, because it uses the same SDK.
    project.services["app"].update(user="1000:1000", command=["set", "k", "v", "--deadline=30s"])
    started = project.up()
    assert all(redis_increments(started[name].address, 6379, password) for name in NODES)
    app = started["app"]
    assert app.wait() == 0, app.log()
    assert app.run("ls", "/profile").split() == ["ca.crt", "client.toml", "trial.crt", "trial.key"]
    assert app.attempt("atoll", "password", "create", "web").returncode == 7

    origin = "http://127.0.0.1:7480"
    link = started["node-1"].run("atoll", "console", "--print-url", "--url", origin)
    assert link.startswith(f"{origin}/console/#login=")

    assert [started[name].stop() for name in NODES] == [0, 0, 0]
    # Without this volume the cluster gets a new CA, which the profile must follow.
    project.volumes["setup"] = scratch()
    app = project.up()["app"]
    assert app.wait() == 0, app.log()


def test_the_example_starts_without_variables_and_keeps_its_count(container, network):
    project = Project(container, network, [EXAMPLE / "compose.yaml"])
    assert "ports" not in project.services["atoll"], "its default password is public"
    (port,) = project.services["app"]["ports"]

    def visit(app):
        assert app.is_running(), app.log()
        return request(app.address, port["target"], "/")

    def up_visit_and_down():
        started = project.up()
        reply = wait_for("the application", lambda: (got := visit(started["app"]))[0] and got)
        assert started["atoll"].stop() == 0
        assert visit(started["app"])[0] == 503
        assert started["app"].stop() == 0
        return reply

    assert up_visit_and_down() == (200, "visits: 1\n")
    assert up_visit_and_down() == (200, "visits: 2\n")
