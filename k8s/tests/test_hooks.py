"""What the chart tells its jobs, and what it lets them do."""

import json
import os
import pathlib
import subprocess
import unittest

from test_chart import ALL, render, templates


def description(objects, job):
    (container,) = next(template for _, name, template in templates(objects) if name == job)["spec"]["containers"]
    return container["env"][0]["value"].replace("$$", "$")


def may(objects, job, verb, resource, name):
    return any(verb in rule["verbs"] and resource in rule["resources"] and name in rule.get("resourceNames", [name])
               for rule in objects["Role", job]["rules"])


class Hooks(unittest.TestCase):
    def test_dfsctl_reads_what_the_chart_writes(self):
        for flags in ((), ALL):
            # Without the variables of a pod, it stops after it has read the description.
            done = subprocess.run([pathlib.Path(os.environ["BIN"], "dfsctl"), "kubernetes", "prepare"],
                                  env={"DFS_RELEASE": description(render("dfs", *flags), "prepare")},
                                  capture_output=True, text=True)
            self.assertIn("runs only in a pod", done.stderr)

    def test_no_job_can_overwrite_the_root_or_the_master_key(self):
        objects = render("dfs", "--set", "tls.reload=false")
        for secret in ("authority", "cluster-keys"):
            self.assertTrue(may(objects, "prepare", "get", "secrets", secret))
            self.assertFalse(may(objects, "finish", "get", "secrets", secret))
            for job in ("prepare", "finish", "renew"):
                for verb in ("update", "patch", "delete"):
                    self.assertFalse(may(objects, job, verb, "secrets", secret), (job, verb, secret))

    def test_s3_keys_name_a_host_of_the_certificate(self):
        def endpoint(values):
            return json.loads(description(render("dfs", "--set", values), "finish"))["s3Endpoint"]

        hosts = "gateway.hosts={*.s3.example.com,s3.example.com,other.example.com}"
        self.assertEqual(endpoint(hosts), "https://gateway.dfs.svc:9000")
        self.assertEqual(endpoint(f"{hosts},gateway.publicTlsSecret=public"), "https://s3.example.com:9000")
