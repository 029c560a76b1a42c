# What the scenario `s3-tools` does after the lines in docs/guides/s3-clients.md.
import random

import pyarrow.compute
import pyarrow.parquet
from pyarrow.fs import FileSelector, FileType

stored = pyarrow.dataset.dataset("weather/days", filesystem=cluster, format="parquet", partitioning="hive")
assert stored.to_table().sort_by("rain").to_pydict() == {"rain": [0.0, 3.5, 12.25], "year": [2026, 2025, 2026]}

# Enough rows for several parts of an upload, and more than one file.
count, drawn = 1_000_000, random.Random(1)
rows = pyarrow.table(
    {
        "id": range(count),
        "year": [2000 + number % 5 for number in range(count)],
        "noise": [drawn.getrandbits(62) for _ in range(count)],
    }
)
pyarrow.dataset.write_dataset(
    rows, "weather/many", filesystem=cluster, format="parquet", partitioning=["year"], partitioning_flavor="hive"
)
stored = pyarrow.dataset.dataset("weather/many", filesystem=cluster, format="parquet", partitioning="hive")
back = stored.to_table().select(rows.column_names).sort_by("id").cast(rows.schema)
assert back.equals(rows)
# This reads only parts of one file.
field = pyarrow.compute.field
some = stored.to_table(columns=["noise"], filter=(field("year") == 2003) & (field("id") < 1000))
assert some["noise"].to_pylist() == rows["noise"].to_pylist()[3:1000:5]

pyarrow.parquet.write_table(rows, "weather/one file", filesystem=cluster)
cluster.move("weather/one file", "weather/moved +")
assert pyarrow.parquet.read_table("weather/moved +", filesystem=cluster).equals(rows)
cluster.delete_dir("weather/many")
found = cluster.get_file_info(FileSelector("weather", recursive=True))
left = [entry.path for entry in found if entry.type == FileType.File]
days = [f"weather/days/year={year}/part-0.parquet" for year in (2025, 2026)]
assert left == [*days, "weather/moved +"], left
