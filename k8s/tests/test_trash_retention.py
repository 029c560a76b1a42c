"""`keep: 30` was 30 seconds, and purged the trash of one who meant days."""

import json
import unittest

from test_chart import containers, helm, notes, render

CSI = ("--set", "csi.enabled=true")


def bucket(**settings):
    return "--set-json", f"buckets={json.dumps([{'name': 'photos', **settings}])}"


def volumes(**parameters):
    return *CSI, "--set-json", f"csi.storageClass.parameters={json.dumps(parameters)}"


def buckets_of_jobs(*flags):
    variables = (variable for container in containers(render("dfs", *flags)) for variable in container.get("env", []))
    return next(json.loads(variable["value"]) for variable in variables if variable["name"] == "DFS_RELEASE")["buckets"]


class TrashRetention(unittest.TestCase):
    def test_a_number_without_a_unit_is_refused(self):
        for value in (30, "30", " 30 "):
            for flags, owner in (
                (bucket(keep=value), "the bucket photos"),
                ((*bucket(keep=value), "--set", "mode=standalone"), "the bucket photos"),
                (volumes(keep=value), "csi.storageClass.parameters"),
            ):
                self.assertIn(f"keep of {owner} needs a unit: write 30d", helm("dfs", *flags).stderr)

    def test_minutes_that_may_be_months_are_refused(self):
        for key in ("keep", "trashRetention"):
            self.assertIn("write 6months", helm("dfs", *bucket(**{key: "6m"})).stderr)

    def test_clear_values_pass(self):
        for value in (0, "0", "30s", "7d", "6min", "1h30m"):
            self.assertNotIn("WARNING", notes(*bucket(keep=value), *volumes(trashRetention=value)), value)

    def test_both_keys_set_the_same(self):
        for value, text in (("7d", "7d"), (0, "0")):
            for key in ("keep", "trashRetention"):
                self.assertEqual(buckets_of_jobs(*bucket(**{key: value})), [{"name": "photos", "keep": text}])

    def test_a_new_name_does_not_change_the_storage_class(self):
        for key in ("keep", "trashRetention"):
            storage_class = render("dfs", *volumes(**{key: "7d"}))["StorageClass", "distribute"]
            self.assertEqual(storage_class["parameters"], {"keep": "7d"})

    def test_the_new_key_needs_a_unit_and_excludes_the_old_one(self):
        for make in (bucket, volumes):
            self.assertIn("needs a unit", helm("dfs", *make(trashRetention=30)).stderr)
            self.assertIn("give only trashRetention", helm("dfs", *make(trashRetention="7d", keep="1d")).stderr)
