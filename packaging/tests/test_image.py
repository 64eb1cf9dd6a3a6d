"""The image's user, arguments and choice between a configured node and a trial node."""

import fnmatch
import json
import signal

import images
import pytest
from network import redis_increments, request
from support import DIST, run, scratch, wait_for

SET = ["atoll", "set", "hello", "world", "--deadline", "30s"]
GET = ["atoll", "get", "hello", "--output", "raw", "--deadline", "30s"]
CHECK = ["atoll", "status", "--check"]
HEALTH = "/usr/lib/atoll/check-trial"
PASSWORDS = ["atoll_" + digit * 64 for digit in "1aF"]


def new_volume():
    return (scratch(), "/var/lib/atoll", "volume")


def configuration(container, owner):
    directory = scratch()
    setup = container(mounts=[(directory, "/out", "rw")], user="0:0")
    setup.run("/usr/lib/atoll/configure-trial", "/out/etc", "/var/lib/atoll", "atoll=127.0.0.1")
    run("chown", "-R", owner, directory)
    return (directory / "etc", "/etc/atoll", "ro")


def test_the_user_is_numeric_and_the_notices_are_installed(container):
    assert images.load("current")["USER"] == "999:999"
    assert "rustls" in container().run("cat", "/usr/share/doc/atoll/THIRD-PARTY-NOTICES")


def test_the_labels_name_the_version_and_the_base(container):
    labels = images.load("current")["LABEL"]
    version = container().run("atoll", "--version").split()[1]
    assert labels["org.opencontainers.image.version"] == version
    assert labels["org.opencontainers.image.base.name"] == dict(images.instructions(DIST))["FROM"]


@pytest.mark.parametrize(("target", "copied"), [("amd64", [0]), ("arm64", [1]), ("", [0, 1])])
def test_one_folder_serves_two_architectures(target, copied):
    packages = ["atoll_1.0.0_amd64.deb", "atoll_1.0.0_arm64.deb"]
    pattern, _ = dict(images.instructions(DIST, TARGETARCH=target))["COPY"].split()
    assert fnmatch.filter(packages, pattern) == [packages[index] for index in copied]


def test_sigterm_ends_the_container_before_the_node_has_started(container):
    node = container(mounts=[new_volume()])
    stalled = "#!/bin/sh\necho configuring\nexec sleep infinity\n"
    (node.root / "usr/lib/atoll/configure-trial").write_text(stalled)
    node.start()
    wait_for("the entry point", lambda: "configuring" in node.log())
    assert node.stop() == 128 + signal.SIGTERM


def test_arguments_go_to_atoll(container):
    version = container().start(["--version"])
    assert version.wait() == 0 and version.log().startswith("atoll ")
    node = container().start(["node", "--config", "/etc/atoll/atoll.toml"])
    assert node.wait() != 0 and "cannot read /etc/atoll/atoll.toml" in node.log()


def test_a_trial_node_serves_and_keeps_its_data(container):
    mounts = [new_volume()]
    node = container(mounts=mounts, read_only=True)
    (mounts[0][0] / "lost+found").mkdir()
    node.start().wait_until_succeeds(HEALTH)
    node.run(*SET)
    password = node.run("atoll", "password", "create", "trial", "--deadline=30s")
    stranger = node.run("atoll", "password", "create", "web", "--deadline=30s")
    assert node.stop() == 0

    node = container(mounts=mounts).start()
    node.wait_until_succeeds(*CHECK)
    key = (node.address, 7480, "/v1/keyspaces/default/keys/hello?timeout=20s")
    assert request(*key, headers={"Authorization": f"Bearer {password}"}) == (200, "world")
    assert request(*key)[0] == 401
    assert request(*key, headers={"Authorization": f"Bearer {stranger}"})[0] == 404
    wait_for("database 0", lambda: redis_increments(node.address, 6379, password))
    [database] = json.loads(node.run("atoll", "redis", "list", "--output=json", "--deadline=30s"))
    assert (database["across_keys"], database["pipelines"]) == ("refuse", "ordered")


def test_a_healthy_trial_accepts_only_the_latest_password(container):
    mounts = [new_volume()]
    # A name has at most two passwords, so the third needs a revocation.
    for password in [PASSWORDS[0], *PASSWORDS]:
        node = container(mounts=mounts, env={"ATOLL_TRIAL_PASSWORD": password}, read_only=True)
        assert node.attempt(HEALTH).returncode == 1
        node.start().wait_until_succeeds(HEALTH)
        accepted = [each for each in PASSWORDS if redis_increments(node.address, 6379, each)]
        assert accepted == [password]
        assert node.stop() == 0 and password not in node.log()


def test_a_restart_does_not_undo_a_revocation(container):
    mounts = [new_volume()]
    node = container(mounts=mounts, env={"ATOLL_TRIAL_PASSWORD": PASSWORDS[0]})
    node.start().wait_until_succeeds(HEALTH)
    node.run("atoll", "keyspace", "revoke", "default", "trial", "--deadline=30s")
    assert node.stop() == 0

    # The new password is set after the grants, so the health check waits for them.
    node = container(mounts=mounts, env={"ATOLL_TRIAL_PASSWORD": PASSWORDS[1]})
    node.start().wait_until_succeeds(HEALTH)
    node.run(*SET)
    key = (node.address, 7480, "/v1/keyspaces/default/keys/hello?timeout=20s")
    assert request(*key, headers={"Authorization": f"Bearer {PASSWORDS[1]}"})[0] == 404


def test_the_health_check_names_what_is_missing(container):
    node = container(mounts=[new_volume()], env={"ATOLL_TRIAL_PASSWORD": PASSWORDS[0]})
    node.start().wait_until_succeeds(HEALTH)

    def fails_after(command, message):
        node.run("atoll", *command.split(), "--deadline=30s")
        wait_for(message, lambda: message in node.attempt(HEALTH).stderr)
        assert node.attempt(HEALTH).returncode == 1

    fails_after("redis remove 0", "no Redis database")
    node.run("atoll", "redis", "create", "2", "redis", "--deadline=30s")
    node.wait_until_succeeds(HEALTH)
    fails_after("password revoke trial", "AUTH failed")


@pytest.mark.parametrize("password", ["secret", PASSWORDS[0][:-1], PASSWORDS[0] + "\n"])
def test_a_malformed_password_starts_no_trial_node(container, password):
    volume = new_volume()
    node = container(mounts=[volume], env={"ATOLL_TRIAL_PASSWORD": password}).start()
    assert node.wait() == 2 and "openssl rand" in node.log()
    assert password not in node.log() and not any(volume[0].iterdir())


def test_a_configured_node_refuses_the_trials_password(container):
    mounts = [new_volume(), configuration(container, "999:999")]
    node = container(mounts=mounts, env={"ATOLL_TRIAL_PASSWORD": PASSWORDS[0]}).start()
    assert node.wait() == 2 and "only for a trial node" in node.log()


def test_a_trial_of_another_user_has_both_profiles(container):
    data, copy = scratch(), scratch()
    run("chown", "1000:1000", data)
    node = container(mounts=[(data, "/var/lib/atoll", "rw")], user="1000:1000").start()
    node.wait_until_succeeds(HEALTH)
    node.run(*SET)

    # As after `docker cp`, on a host where the node's port is published.
    run("cp", "--archive", f"{data}/trial/profile/.", copy)
    run("chown", "-R", "123:456", copy)
    mounts, env = [(copy, "/profile", "ro")], {"ATOLL_PROFILE": "/profile/client.toml"}
    host = container(address=node.address, mounts=mounts, env=env, user="123:456")
    assert host.run(*GET) == "world"
    assert host.attempt("atoll", "password", "create", "web").returncode == 7


def test_a_profile_is_exported_from_a_ca_that_expires_soon(container):
    script = """cd /var/lib/atoll
        /usr/lib/atoll/configure-trial config data node-1=127.0.0.1
        rm -r config/certs
        (cd config && atoll cert ca --cluster trial --days 30)
        /usr/lib/atoll/export-trial-profile config profile
        openssl verify -CAfile profile/ca.crt profile/trial.crt"""
    assert container(mounts=[new_volume()]).run("sh", "-ec", script).endswith("trial.crt: OK")


def test_a_volume_of_the_released_image_runs_only_with_its_configuration(container):
    volume, env = new_volume(), {"ATOLL_PROFILE": "/etc/atoll/client.toml"}
    mounts = [volume, configuration(container, "999:999")]
    old = container(images.load("released"), mounts=mounts, env=env).start()
    assert (old.uid, old.gid) == ("999", "999")
    old.wait_until_succeeds(*CHECK)
    old.run(*SET)
    assert old.stop() == 0

    files = sorted(volume[0].rglob("*"))
    unconfigured = container(mounts=[volume]).start()
    assert unconfigured.wait() == 2 and "mount this node's configuration" in unconfigured.log()
    assert sorted(volume[0].rglob("*")) == files

    new = container(mounts=mounts, env=env).start()
    new.wait_until_succeeds(*CHECK)
    assert new.run(*GET) == "world"


def test_a_node_runs_as_the_owner_of_the_hosts_files(container):
    data = scratch()
    run("chown", "123:456", data)
    mounts = [(data, "/var/lib/atoll", "rw"), configuration(container, "123:456")]
    node = container(mounts=mounts, user="123:456").start()
    node.wait_until_succeeds(*CHECK, "--profile=/etc/atoll/client.toml")
    assert (data / "meta.redb").stat().st_uid == 123


@pytest.mark.parametrize(
    ("target", "message"),
    [
        ("/etc/atoll", "check what is mounted"),
        ("/etc/atoll/certs", "check what is mounted"),
        ("/var/lib/atoll", "change the volume's owner"),
    ],
)
def test_a_wrong_mount_starts_no_trial_node(container, target, message):
    node = container(mounts=[(scratch(), target, "rw")]).start()
    assert node.wait() == 2 and message in node.log()
