apiVersion: v2
name: tidelog
description: A tidelog cluster. tidelog is a replicated log that speaks the Kafka protocol.
type: application
version: 0.5.0
appVersion: "0.5.0"
# Node ids come from the label apps.kubernetes.io/pod-index, which older versions do not set.
kubeVersion: ">=1.28.0-0"
