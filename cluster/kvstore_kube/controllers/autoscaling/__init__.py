"""The HorizontalPodAutoscaler controller.

autoscaler  the control loop: reads and writes the target's scale, and reports in the status
metrics     reads the resource, custom and external metrics APIs
replicas    the replica count that one metric asks for. Pure
behavior    stabilization windows and rate limits. Pure
"""
