apiVersion: v2
name: kvorum
description: A Dynamo-style key-value store, with gRPC and the Redis protocol
type: application
version: 0.4.0
appVersion: "0.4.0"
