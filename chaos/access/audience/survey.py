"""What a bucket holds after a step, what its owner sees as shared, and which tokens each reader really gets."""

from base64 import b64decode
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from itertools import chain
from uuid import UUID

from audience.bucket import cid_of

READERS = ["writer", "editor", "viewer", "anonymous"]
# A bit of a permission's `actions`.
READ_VERSIONS = 64


@dataclass(frozen=True)
class Share:
    """The reader is a role or a link's id."""

    reader: str
    place: str
    has_versions: bool = False


def covers(place, key):
    return key.startswith(place.lstrip("/")) if place.endswith("/") else key == place


class Survey:
    """Users try a key again only if its versions or any share have changed, or if there is no earlier survey."""

    def __init__(self, bucket, tokens, listings, before=None):
        self.bucket, self.users = bucket, bucket.users
        # The token of each key and version. Delete markers and folder markers have none.
        self.contents = dict(before.contents) if before else {}
        self.versions, self.live, self.stored = {}, {}, {}
        self.read_files()
        self.shares = set(self.list_shares())
        self.tried = {}
        for key, versions in self.versions.items():
            is_same = before and before.shares == self.shares and before.versions.get(key) == versions
            self.tried[key] = before.tried[key] if is_same else list(self.try_key(key))
        # For each reader, the tokens and where it has got them.
        self.reads = {reader: {} for reader in [*READERS, *bucket.links]}
        for reader, token, where in chain(*self.tried.values(), self.try_links(before)):
            if token:
                self.reads[reader].setdefault(token, where)
        self.try_cids(tokens, listings)

    def try_cids(self, tokens, listings):
        self.served = {token for token in tokens if self.users.get(f"/ipfs/{cid_of(token)}") == token}
        self.listings = {cid for cid in listings if self.users.get(f"/ipfs/{cid}?format=raw") is not None}

    def url(self, key, version=None):
        return f"/b{self.bucket.path(key)}" + (f"?version={version}" if version else "")

    def read_files(self):
        page = self.users.call("List", bucket=self.bucket.name, prefix="t/", includeDeleted=True)
        assert not page["nextCursor"]
        for head in [entry["file"] for entry in page["entries"] if not entry["file"]["path"].endswith("/")]:
            key = head["path"].removeprefix(self.bucket.top)
            listed = self.users.call("ListVersions", file={"path": head["path"]}, limit=1000).get("versions", [])
            kept = [file["version"] for file in listed if not file["deleted"]]
            self.versions[key] = (head["version"], head["deleted"], kept)
            for version in kept:
                if (key, version) not in self.contents:
                    self.contents[key, version] = self.users.get(self.url(key, version), "owner")
            self.stored[key] = {self.contents[key, version] for version in kept} - {None, ""}
            if not head["deleted"] and (token := self.contents[key, head["version"]]):
                self.live[key] = token

    def list_shares(self):
        root = f"/{self.bucket.name}/"
        whole = self.users.call("GetBucket", name=self.bucket.name)["permissions"]
        for grant in [*whole, *self.users.call("ListFolderGrants", path=root)["grants"]]:
            place = grant.get("path", "/").removeprefix(self.bucket.top)
            yield Share(self.users.roles[grant["name"]], place, bool(grant["actions"] & READ_VERSIONS))
        links = self.users.call("ListFolderLinks", path=root, withFiles=True)["links"] if self.bucket.links else []
        for link in links:
            if not link["ended"] and not link["suspended"]:
                yield Share(str(UUID(bytes=b64decode(link["linkId"]))), link["path"].removeprefix(self.bucket.top))

    def try_key(self, key):
        for reader in READERS:
            for version in [None, *self.versions[key][2]]:
                yield reader, self.users.get(self.url(key, version), reader), key

    def try_links(self, before):
        """One to a file takes any name. The gateway takes a second to refuse an ended link, so that is rarely tried."""
        urls = {link: url for link, (_, url) in self.bucket.links.items()}
        listed = urls.keys() & {share.reader for share in self.shares}
        ended = sorted((before.open_links if before else urls.keys()) - listed)
        with ThreadPoolExecutor(16) as pool:
            pages = pool.map(lambda link: self.users.get(f"{urls[link]}/?json"), ended)
        self.open_links = listed | {link for link, page in zip(ended, pages, strict=True) if page}
        for link in self.open_links:
            for name in {key.split("/")[1] for key in self.versions}:
                yield link, self.users.get(f"{urls[link]}/{name}"), name

    def holders(self, token):
        return [key for key, current in self.live.items() if current == token]

    def kept(self, place="/"):
        return {token for key, tokens in self.stored.items() if covers(place, key) for token in tokens}

    def current(self, place="/"):
        return {token for key, token in self.live.items() if covers(place, key)}
