"""One of the clusters that are compared with MinIO, with its interfaces beside S3."""

from commands import Grpc
from names import BUCKETS, IMPORTED, USERS
from rest import Rest
from servers import Cluster


class Leg:
    def __init__(self, cluster: Cluster) -> None:
        self.name, self.cluster = cluster.name, cluster
        self.rest, self.grpc = Rest(cluster.folder), Grpc(cluster)
        self.users: set[str] = set()
        """Those with an API key."""
        self.unedited = set(BUCKETS if self.name == IMPORTED else [])
        """The buckets whose policy is as the import has left it."""

    def add_keys(self) -> None:
        for user in USERS:
            self.rest.add_key(user)
            if user in self.rest.keys:
                self.grpc.add_key(user, self.rest.keys[user])
                self.users.add(user)
