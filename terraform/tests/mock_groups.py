"""Auto-scaling groups of the mock cloud: their hooks hold instances, as real ones do. Nothing of moto's files is changed.

1. An instance that starts is in Pending:Wait, and one that is to end in Terminating:Wait, until CompleteLifecycleAction.
2. What a group lacks is started again, unless its zone has no capacity; instances that end do not count.
3. A hook that times out abandons a launch, or retains a terminating instance. `advance` skips time.
4. Instances get free addresses outside the reservations of their subnet.
5. A group above its size terminates its oldest unprotected instances. Sizes outside its limits are refused.
6. A dead instance stays in its group, as with ReplaceUnhealthy suspended. EC2 forgets it after an hour.
"""
import ipaddress
import time
from datetime import timedelta

from moto.autoscaling import models
from moto.autoscaling.responses import AutoScalingResponse
from moto.core.responses import EmptyResult
from moto.ec2.models.subnets import Subnet
from moto.ec2.responses.launch_templates import LaunchTemplates
from moto.ec2.utils import parse_user_data

Group, Backend = models.FakeAutoScalingGroup, models.AutoScalingBackend
WAITS = {"Pending:Wait": "autoscaling:EC2_INSTANCE_LAUNCHING", "Terminating:Wait": "autoscaling:EC2_INSTANCE_TERMINATING"}
start, delete = Group.replace_autoscaling_group_instances, Backend.delete_auto_scaling_group
FORGET_SECONDS = 3600
exhausted_zones = set()
skipped_seconds = 0


def now():
    return time.monotonic() + skipped_seconds


def hook_of(group, state):
    """The group's hook for instances that come into this state, if any."""
    return next((hook for hook in group.autoscaling_backend.lifecycle_hooks.values()
                 if hook.auto_scaling_group_name == group.name and hook.lifecycle_transition == WAITS.get(state)), None)


def hold(group, state, wait):
    """Starts or extends a wait. Returns whether the group has a hook for it."""
    if hook := hook_of(group, wait):
        state.lifecycle_state, state.deadline = wait, now() + int(hook.heartbeat_timeout)
    return hook is not None


def free_address(subnet, instance, find=Subnet.get_available_subnet_ip):
    while True:
        address = find(subnet, instance)
        if not any(ipaddress.ip_address(address) in reservation.cidr for reservation in subnet._cidr_reservations):
            return address


def set_size(group, size):
    """Takes effect in `settle`."""
    size = group.min_size if size is None else size
    if not group.min_size <= size <= group.max_size:
        raise models.ValidationError(f"Desired capacity {size} must be between {group.min_size} and {group.max_size}")
    group.desired_capacity = size


def check_health(group, state):
    state.health_status = "Healthy" if state.instance.state == "running" else "Unhealthy"
    if state.instance.state == "terminated":
        state.died = getattr(state, "died", now())
        if now() - state.died > FORGET_SECONDS:
            reservations = group.ec2_backend.reservations
            for name in [name for name, reservation in reservations.items() if state.instance in reservation.instances]:
                del reservations[name]


def settle(backend):
    """Does what AWS does in the background. It runs before each API call."""
    for group in backend.autoscaling_groups.values():
        for state in list(group.instance_states):
            check_health(group, state)
            if state.lifecycle_state in WAITS and now() >= state.deadline:
                finish_wait(group, state, hook_of(group, state.lifecycle_state).default_result)
        excess = len(group.active_instances()) - group.desired_capacity
        unprotected = [s for s in group.active_instances() if not (s.protected_from_scale_in and s.lifecycle_state == "InService")]
        for state in unprotected[:max(excess, 0)]:
            begin_termination(group, state)
        for _ in range(-excess if exhausted_zones.isdisjoint(group.availability_zones) else 0):
            start(group, 1, group.get_propagated_tags())
            hold(group, group.instance_states[-1], "Pending:Wait")


def advance(backend, seconds):
    """Skips time, a minute per step. Launch times move back, because callers compare them with the real clock."""
    global skipped_seconds
    for _ in range(int(seconds // 60)):
        settle(backend)
        skipped_seconds += 60
        for instance in backend.ec2_backend.all_instances():
            instance.launch_time -= timedelta(minutes=1)


def begin_termination(group, state):
    if state.lifecycle_state == "Terminating:Retained" or not hold(group, state, "Terminating:Wait"):
        end(group, state)


def finish_wait(group, state, result):
    match state.lifecycle_state, result:
        case "Pending:Wait", "CONTINUE":
            state.lifecycle_state = "InService"
            for arn in group.target_group_arns:
                group.autoscaling_backend.elbv2_backend.register_targets(arn, [{"Id": state.instance_id}])
        case "Pending:Wait", _:
            begin_termination(group, state)
        case _, "CONTINUE":
            end(group, state)
        case _:
            state.lifecycle_state = "Terminating:Retained"


def end(group, state):
    group.instance_states.remove(state)
    for arn in group.target_group_arns:
        group.autoscaling_backend.elbv2_backend.target_groups[arn].targets.pop(state.instance_id, None)
    if state.instance.state == "terminated":
        return
    for interface in state.instance.nics.values():
        interface.delete_on_termination = True  # nothing else has made it
    group.autoscaling_backend.ec2_backend.terminate_instances([state.instance_id])


def find(backend, instance):
    for group in backend.autoscaling_groups.values():
        for state in group.instance_states:
            if state.instance_id == instance:
                return group, state
    raise models.ValidationError(f"No managed instance found for instance ID {instance}")


def terminate_instance(backend, instance, is_smaller):
    group, state = find(backend, instance)
    before = group.desired_capacity
    if state.lifecycle_state in WAITS:
        raise models.AutoscalingClientError("ScalingActivityInProgress", f"{instance} waits for a lifecycle hook")
    group.set_desired_capacity(before - 1 if is_smaller else before)
    begin_termination(group, state)
    return models.TerminateInstanceActivity(state.instance, before)


def find_waiting(response):
    group, state = find(response.autoscaling_backend, response._get_param("InstanceId"))
    hook = hook_of(group, state.lifecycle_state)
    if not hook or hook.name != response._get_param("LifecycleHookName"):
        raise models.ValidationError(f"No active Lifecycle Action found with instance ID {state.instance_id}")
    return group, state


def complete_lifecycle_action(response):
    finish_wait(*find_waiting(response), response._get_param("LifecycleActionResult"))
    return EmptyResult()


def record_heartbeat(response):
    group, state = find_waiting(response)
    hold(group, state, state.lifecycle_state)
    return EmptyResult()


def delete_group(backend, name):
    group = backend.autoscaling_groups.get(name)
    for state in list(group.instance_states if group else ()):
        end(group, state)
    delete(backend, name)


def create_version(response, create=LaunchTemplates.create_launch_template_version):
    """moto decodes the user data of a template's first version only."""
    raw, get = response._get_param("LaunchTemplateData.UserData"), response._get_param

    def decoded(name, *others, **options):
        value = get(name, *others, **options)
        return {**value, "UserData": parse_user_data(raw)} if name == "LaunchTemplateData" and raw else value

    response._get_param = decoded
    return create(response)


Group.active_instances = lambda group: [s for s in group.instance_states if s.lifecycle_state in ("Pending:Wait", "InService")]
Group.set_desired_capacity = set_size
Subnet.get_available_subnet_ip = free_address
Backend.terminate_instance = terminate_instance
Backend.notify_terminate_instances = lambda backend, instances: None
Backend.delete_auto_scaling_group = delete_group
AutoScalingResponse.complete_lifecycle_action = complete_lifecycle_action
AutoScalingResponse.record_lifecycle_action_heartbeat = record_heartbeat
LaunchTemplates.create_launch_template_version = create_version
