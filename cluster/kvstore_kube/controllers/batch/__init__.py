"""The controllers of the batch API group.

Each controller does the I/O for the pure modules listed under it.

    job                 the Job controller
      job_plan          which pods to create and delete; backoff
      job_policy        pod failure policy, success policy, per-index backoff limits
      job_status        pod accounting and conditions
    cron_job            the CronJob controller
      cron_plan         due times, history limits, status
    ttl_after_finished  deletes finished Jobs when their TTL expires
"""
