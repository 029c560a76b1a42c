# What the scenario `s3-tools` does after the lines in docs/guides/s3-clients.md.
import io
import pathlib
import ssl
import urllib.request

from minio.commonconfig import ComposeSource, CopySource
from minio.deleteobjects import DeleteObject

bucket = "reports"
film = pathlib.Path("files/film").read_bytes()


def content(name, **place):
    answer = client.get_object(bucket_name=bucket, object_name=name, **place)
    try:
        return answer.read()
    finally:
        answer.close()
        answer.release_conn()


assert content("2026/film") == film
assert content("2026/film", offset=7_000_000, length=100) == film[7_000_000:7_000_100]
names = [str(path.relative_to("files")) for path in pathlib.Path("files").rglob("*") if path.is_file()]
for name in names:
    client.fput_object(bucket_name=bucket, object_name=name, file_path=f"files/{name}")
    assert content(name) == pathlib.Path("files", name).read_bytes(), name
# The length of this one is not known before.
client.put_object(
    bucket_name=bucket, object_name="stream", data=io.BytesIO(film), length=-1, part_size=5 * 1024 * 1024
)
everything = client.list_objects(bucket_name=bucket, recursive=True, include_user_meta=True)
listed = [found.object_name for found in everything]
assert listed == sorted([*names, "2026/film", "stream"], key=str.encode), listed

client.copy_object(
    bucket_name=bucket, object_name="copy +", source=CopySource(bucket_name=bucket, object_name="ü b+c%.txt")
)
assert content("copy +") == content("ü b+c%.txt")
halves = [ComposeSource(bucket_name=bucket, object_name=name) for name in ("stream", "2026/film")]
client.compose_object(bucket_name=bucket, object_name="twice", sources=halves)
assert content("twice") == film + film

url = client.presigned_put_object(bucket_name=bucket, object_name="from a browser")
trusted = ssl.create_default_context(cafile=os.environ["AWS_CA_BUNDLE"])
urllib.request.urlopen(urllib.request.Request(url, data=b"hello", method="PUT"), context=trusted).close()
assert content("from a browser") == b"hello"

everything = [DeleteObject(found.object_name) for found in client.list_objects(bucket_name=bucket, recursive=True)]
assert list(client.remove_objects(bucket_name=bucket, delete_object_list=everything)) == []
client.remove_bucket(bucket_name=bucket)
