apiVersion: v2
name: chronon
description: A self-managed Chronon cluster, with TLS, access control and placement
type: application
version: 0.4.0
appVersion: "0.4.0"
