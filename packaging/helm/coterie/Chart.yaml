# The chart's name and versions.
apiVersion: v2
name: coterie
description: A durable, distributed key-value database that works with Redis clients
type: application
version: 0.1.0
appVersion: 0.1.16
kubeVersion: ">=1.27.0-0"
keywords: [database, key-value, redis]
