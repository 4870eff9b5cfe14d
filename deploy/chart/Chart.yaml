apiVersion: v2
name: vaultaire
description: Clustered S3 storage router
type: application
version: 0.2.0
appVersion: 0.2.0
# The first release whose kubelet can wait before it stops a container that has no shell.
kubeVersion: ">=1.30.0-0"
keywords: [s3, object storage]
annotations:
  artifacthub.io/license: MIT
