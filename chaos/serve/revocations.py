"""Access is taken away while two of three members are back in time, and stays away in whichever state is kept."""

import os
import shutil
import ssl
import urllib.error
import urllib.request
from pathlib import Path

from helpers import dfsctl, dfsctl_json, until
from s3_helpers import connect
from served import S3_ERRORS, Server, run_cases, serve, servers, voters

START = Path.cwd()
FILE = "dfs://files/secret"
BODY = b"for few eyes\n"
HELD = "held outside its log"
PASSWORD = "a long enough password"


def member(disk):
    return Path(disk, "metadata/member")


def use_disk(disk):
    os.environ["DFSCTL_CONFIG"] = str(Path(disk, "metadata/dfsctl.toml").absolute())


def config_with(name, setting):
    """Beside the administrator's, because its paths may be relative."""
    own = Path(os.environ["DFSCTL_CONFIG"])
    lines = [line for line in own.read_text().splitlines() if not line.startswith("api_key")]
    config = own.with_name(f"as-{name}.toml")
    config.write_text("\n".join([setting, *lines, ""]))
    return config


def as_key(name, line, **options):
    config = config_with(name, f'api_key_file = "{Path(name + ".key").absolute()}"')
    return dfsctl(f"--config {config} {line}", **options)


def as_session(line, **options):
    env = os.environ | {"XDG_STATE_HOME": str(Path("session").absolute())}
    return dfsctl(f"--config {config_with('session', '')} {line}", env=env, **options)


def reads(done):
    is_refused = any(word in done.stderr for word in ("unauthenticated", "denied", "not_found"))
    assert done.returncode == 0 or is_refused, done.stderr
    return done.stdout.encode() == BODY


def opens(url):
    context = ssl.create_default_context(cafile="ca.pem")
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=context))
    try:
        return opener.open(url, timeout=30).status == 200
    except urllib.error.HTTPError as error:
        assert error.code in (403, 404, 410), error
        return False


def signs():
    try:
        return connect("s3.env", ca="ca.pem").get_object(Bucket="files", Key="secret")["Body"].read() == BODY
    except S3_ERRORS as error:
        assert "InvalidAccessKeyId" in str(error), error
        return False


class Access:
    """Each way to read FILE, and the command that ends it."""

    def __init__(self):
        shutil.copy("a/metadata/ca.pem", "ca.pem")
        shutil.copy("a/metadata/s3.env", "s3-admin.env")
        Path("secret").write_bytes(BODY)
        Path("password").write_text(PASSWORD)
        dfsctl(f"put secret {FILE}")
        for user in ("disabled", "removed", "unshared", "bystander", "spared"):
            dfsctl(f"user add {user} --key-file {user}.key")
            dfsctl(f"bucket share files {user} --read")
        dfsctl("user add former --role admin --key-file former.key")
        dfsctl("apikey create leaked --key-file leaked.key")
        dfsctl("apikey create brief --expires 1d --key-file brief.key")
        dfsctl("s3key create signer --key-file s3.env")
        dfsctl("user password bystander --password-file password")
        as_session("login bystander --password-file password")
        link = dfsctl_json(f"share {FILE}")["url"]
        cid = dfsctl_json(f"publish {FILE}")["cid"]
        published = "/".join([*link.split("/")[:3], "ipfs", cid])

        def by_key(name):
            return lambda: reads(as_key(name, f"cat {FILE}", code=None))

        self.ways = {
            "apikey revoke leaked": by_key("leaked"),
            "s3key revoke signer": signs,
            "user disable disabled": by_key("disabled"),
            "user rm removed --yes": by_key("removed"),
            "bucket unshare files unshared": by_key("unshared"),
            f"share rm {FILE}": lambda: opens(link),
            f"unpublish {FILE}": lambda: opens(published),
        }

    def revoke_all(self):
        assert reads(as_session(f"cat {FILE}"))
        assert HELD in as_key("bystander", "logout --everywhere").stderr
        for command, works in self.ways.items():
            assert works(), command
            assert HELD in dfsctl(command).stderr, command
            assert not works(), command
        self.is_gone()

    def is_gone(self):
        assert [command for command, works in self.ways.items() if works()] == []
        assert as_session(f"cat {FILE}", code=None).returncode != 0
        assert reads(as_key("bystander", f"cat {FILE}"))


def await_gateway():
    until("the gateway", connect("s3-admin.env", ca="ca.pem").list_buckets, tolerated=S3_ERRORS)


def await_finding(code):
    def find():
        return [one for one in dfsctl_json("cluster check", code=None).get("problems", []) if one["code"] == code]

    return until(code, find, pause=0.5)[0]


def roll_back(name):
    """Returns the server on the older state of a and b, without c."""
    (START / name).mkdir()
    os.chdir(START / name)
    os.environ["HOME"] = str(Path("home").absolute())
    server = serve("a", "b", "c")
    use_disk("a")
    until("three members", lambda: len(voters()) == 3, pause=0.5)
    access = Access()
    server.stop()
    for disk in "ab":
        shutil.copytree(member(disk), f"{disk}.snapshot")
    server = serve("a", "b", "c")
    dfsctl("apikey revoke leaked")
    dfsctl("user disable former")
    as_key("removed", "bucket create owned")
    Path("later").write_bytes(os.urandom(100_000))
    for number in range(5):
        dfsctl(f"put later dfs://files/later-{number}")
    server.stop()
    for disk in "ab":
        shutil.rmtree(member(disk))
        os.rename(f"{disk}.snapshot", member(disk))
    os.rename("c", "c.away")
    return without_c(), access


def without_c(**options):
    server = Server("a", "b", "c", **options)
    await_finding("rollback_suspected")
    await_gateway()
    return server


def stays_gone(server, access):
    """In the state that was kept: at once, and when only the log can have the revocations."""
    await_gateway()
    access.is_gone()
    # It was the last one, and the audit log has it from the log.
    until("its record", lambda: "Unpublish" in dfsctl("audit search --since 1h", code=None).stdout, pause=0.5)
    assert HELD not in dfsctl("apikey revoke brief").stderr
    dfsctl("user enable disabled")
    del access.ways["user disable disabled"]
    assert reads(as_key("disabled", f"cat {FILE}"))
    assert "dfsctl share ls" in dfsctl("cluster check", code=None).stdout
    server.stop()
    files = list(Path().glob("[abc]/metadata/member/revocations"))
    assert files
    for file in files:
        file.unlink()
    server = serve("a", "b", "c")
    access.is_gone()
    assert reads(as_key("disabled", f"cat {FILE}"))
    server.stop()


def only_revocations_are_taken():
    assert "dfsctl user disable" in dfsctl("user set spared --role readonly", code=4).stderr
    assert "no write is taken" in dfsctl("user enable spared", code=4).stderr
    assert "no write is taken" in dfsctl("bucket share files spared --write", code=4).stderr
    assert "permission_denied" in as_key("bystander", "user disable spared", code=None).stderr
    assert "cannot disable" in dfsctl("user disable admin", code=4).stderr
    assert reads(as_key("spared", f"cat {FILE}"))
    assert not (member("a") / "revocations").exists()


def older_is_kept():
    server, access = roll_back("older")
    only_revocations_are_taken()
    access.revoke_all()
    assert HELD in as_key("brief", "user disable former").stderr
    server.process.kill()
    until("the end of the servers", lambda: not servers())
    # The older state cannot take this key pair, which must not keep the server from starting.
    server = without_c(env=os.environ | {"DFS_ROOT_USER": "changed", "DFS_ROOT_PASSWORD": PASSWORD})
    access.is_gone()
    said = dfsctl("cluster members remove main-disk3-meta --discard-newer").stderr
    assert "withdrawn publications work again" in said, said
    until("writes", lambda: dfsctl("bucket create afterwards"), pause=0.5, tolerated=AssertionError)
    until("the second member", lambda: len(voters()) == 2, pause=0.5)
    stays_gone(server, access)


def newer_is_kept():
    """c hears of the revocations from a and b, which are gone again when it is recovered."""
    server, access = roll_back("newer")
    # The newer state has disabled this administrator, and takes no orders from it.
    assert HELD in as_key("former", "user disable spared").stderr
    access.revoke_all()
    server.stop()
    os.rename("c.away", "c")
    server = Server("a", "b", "c")
    await_finding("member_ahead")
    until("c to hear of them", (member("c") / "revocations").exists)
    server.stop()
    for disk in "ab":
        os.rename(disk, f"{disk}.away")
    use_disk("c")
    server = Server("a", "b", "c")
    recover = "cluster recover --lost main-meta,main-disk2-meta"
    said = until("the recovery", lambda: dfsctl(recover).stdout, pause=0.5, tolerated=AssertionError)
    assert "withdrawn publications work again" in said, said
    until("the log to refuse it", lambda: reads(as_key("spared", f"cat {FILE}")))
    assert len(dfsctl("ls dfs://files/").stdout.splitlines()) == 6
    # This user owns a bucket in the newer state.
    until("the owner to be disabled", lambda: dfsctl_json("user show removed", code=None).get("disabled"), pause=0.5)
    stays_gone(server, access)


run_cases(older_is_kept, newer_is_kept)
