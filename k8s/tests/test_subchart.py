"""The chart as a dependency of another, from the archive that `make dist` writes, and in the examples for GitOps."""

import json
import pathlib
import subprocess
import tempfile
import unittest

import yaml
from test_chart import K8S, containers, helm, render, templates


class Subchart(unittest.TestCase):
    def parent(self, *dependencies):
        folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        subprocess.run([K8S.parent / "scripts/k8s.sh", "package", folder / "charts"], check=True)
        # `*` matches no pre-release.
        listed = [{"name": "distribute", "version": ">=0.0.0-0", **one} for one in dependencies]
        chart = {"apiVersion": "v2", "name": "app", "version": "9.0.0", "appVersion": "9", "dependencies": listed}
        (folder / "Chart.yaml").write_text(yaml.safe_dump(chart))
        return folder

    def test_a_condition_turns_it_on_and_off_also_under_an_alias(self):
        for name, alias in (("distribute", {}), ("objectStore", {"alias": "objectStore"})):
            parent = self.parent({"condition": f"{name}.enabled", **alias})
            objects = render("app", "--set", f"{name}.enabled=true", chart=parent)
            # By this the guard of namePrefix tells the clusters of one release apart.
            self.assertEqual(objects["Service", "app-gateway"]["metadata"].pop("annotations"), {"dfs/subchart": name})
            self.assertEqual(objects, render("app"))
            self.assertEqual(render("app", "--set", f"{name}.enabled=false", chart=parent), {})

    def test_enabled_without_a_condition_is_refused(self):
        done = helm("app", "--set", "s3.enabled=false", chart=self.parent({"alias": "s3"}))
        self.assertIn("condition: s3.enabled", done.stderr)

    def test_global_values_reach_every_pod(self):
        values = {"imageRegistry": "a.example", "imagePullSecrets": ["one", {"name": "two"}], "other": 1}
        flags = ("--set-json", f"global={json.dumps(values)}", "--set", "s3.image.pullSecrets={one}")
        for more in ("s3.csi.enabled=true", "s3.mode=standalone"):
            objects = render("app", *flags, "--set", more, chart=self.parent({"alias": "s3"}))
            self.assertEqual({one["image"].rpartition("/")[0] for one in containers(objects)}, {"a.example/distribute"})
            for _, name, template in templates(objects, daemons=True):
                self.assertEqual(template["spec"]["imagePullSecrets"], [{"name": "one"}, {"name": "two"}], name)

    def test_two_aliases_need_two_prefixes(self):
        parent = self.parent({"alias": "hot"}, {"alias": "cold"})
        self.assertIn("set namePrefix", helm("app", chart=parent).stderr)
        self.assertEqual(len(render("app", "--set", "cold.namePrefix=cold-", chart=parent)), 2 * len(render("app")))

    def test_the_examples_for_argo_cd_and_flux_give_the_same_release(self):
        def rendered(release, folder, files, values):
            flags = [f"--values={folder / file}" for file in files]
            return render(release, *flags, "--set-json", json.dumps(values))

        source = yaml.safe_load((K8S / "examples/argocd.yaml").read_text())["spec"]["source"]
        argo = source["helm"]
        _, flux = (one["spec"] for one in yaml.safe_load_all((K8S / "examples/flux.yaml").read_text()))
        self.assertEqual(
            rendered(argo["releaseName"], K8S.parent / source["path"], argo["valueFiles"], argo["valuesObject"]),
            rendered(flux["releaseName"], K8S.parent, flux["chart"]["spec"]["valuesFiles"], flux["values"]),
        )
