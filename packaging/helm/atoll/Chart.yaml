apiVersion: v2
name: atoll
description: One datacenter of Atoll, a geo-replicated key-value store
type: application
version: 0.1.5
appVersion: "0.1.5"
kubeVersion: ">=1.27.0-0"
