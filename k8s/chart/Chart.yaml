apiVersion: v2
name: distribute
description: A storage cluster with S3, files over HTTP and a web console
type: application
version: 1.0.0-rc.3
appVersion: 1.0.0-rc.3
# The servers' pods use preStop.sleep and a sidecar container.
kubeVersion: ">=1.30.0-0"
keywords: [storage, s3]
