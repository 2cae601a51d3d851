apiVersion: v2
name: restarts
description: Pods that work only if their init containers have run in their sandbox.
version: 1.0.0
