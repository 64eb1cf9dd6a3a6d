"""Throttling, refused calls and zone outages in the mock's EC2 and Auto Scaling APIs."""

import itertools
import sys
import threading

import mock_groups
from moto.autoscaling.exceptions import AutoscalingClientError
from moto.autoscaling.models import autoscaling_backends
from moto.autoscaling.responses import AutoScalingResponse
from moto.core.responses import ActionResult
from moto.ec2.exceptions import EC2ClientError
from moto.ec2.responses import EC2Response

THROTTLE_EVERY = 25

refused_actions = set()
throttled_once = set()
disrupted_zones = set()
calls = []
replies = {}
counter = itertools.count(1)
lock = threading.RLock()  # moto's backends are not thread-safe


def is_disrupted(response):
    """DescribeInstances fails if it names an instance in a disrupted zone, or none at all."""
    if not disrupted_zones:
        return False
    names = response._get_param("InstanceIds", [])
    instances = response.ec2_backend.all_instances()
    return not names or any(
        i.id in names and i.placement.zone in disrupted_zones for i in instances
    )


def fault(response, action, throttling_code):
    is_first_attempt = "attempt=1" in response.headers.get("amz-sdk-request", "attempt=1")
    if action in throttled_once or (is_first_attempt and next(counter) % THROTTLE_EVERY == 0):
        throttled_once.discard(action)
        return (throttling_code, "Rate exceeded")
    if action in refused_actions:
        return ("AccessDenied", f"Not authorized to perform {action}")
    if action == "DescribeInstances" and is_disrupted(response):
        return ("Unavailable", "The zone is unavailable")
    return None


def answer_once(response, action, answer):
    """Repeats the reply if an SDK retries a call that succeeded, as it does after losing a reply.

    The provider fails if the retry finds its own rule. Separate calls have different IDs, so
    real duplicates are still refused.
    """
    invocation = response.headers.get("amz-sdk-invocation-id")
    if invocation in replies:
        print(f"repeating the reply to {action}", file=sys.stderr, flush=True)
        return replies[invocation]
    reply = answer(response)
    if invocation and reply[0] == 200:
        replies[invocation] = reply
    return reply


def inject(api, service, error_type, throttling_code):
    answer = api.call_action

    def call_action(response):
        with lock:
            action = response._get_action()
            calls.append(f"{service}:{action}")
            mock_groups.settle(autoscaling_backends[response.current_account][response.region])
            if error := fault(response, action, throttling_code):
                return response.serialized(ActionResult(error_type(*error)))
            return answer_once(response, action, answer)

    api.call_action = call_action


inject(EC2Response, "ec2", EC2ClientError, "RequestLimitExceeded")
inject(AutoScalingResponse, "autoscaling", AutoscalingClientError, "Throttling")
