"""Corrections to moto's load balancers, prefix lists and security group rules."""

from moto.ec2.exceptions import EC2ClientError
from moto.ec2.models.security_groups import SecurityGroupRule
from moto.ec2.responses import EC2Response
from moto.elbv2.models import ELBv2Backend

init_rule = SecurityGroupRule.__init__


def set_subnets(backend, arn, subnets, subnet_mappings):
    """A Network Load Balancer may have a single zone."""
    balancer = backend.load_balancers[arn]
    balancer.subnets = [backend.ec2_backend.get_subnet(subnet) for subnet in subnets]
    return balancer.availability_zones


def modify_prefix_list(response, modify=EC2Response.modify_managed_prefix_list):
    """moto neither changes nor enforces the size of a prefix list."""
    found, get = (
        response.ec2_backend.managed_prefix_lists[response._get_param("PrefixListId")],
        response._get_param,
    )
    size = int(get("MaxEntries", found.max_entries))
    if (
        len(found.entries[found.version])
        + len(get("AddEntries", []))
        - len(get("RemoveEntries", []))
        > size
    ):
        raise EC2ClientError(
            "PrefixListMaxEntriesExceeded", f"The list is limited to {size} entries"
        )
    response.params.setdefault("PrefixListName", found.prefix_list_name)
    found.max_entries = size
    return modify(response)


def init_described_rule(rule, *arguments, **options):
    """moto drops the description of a rule that refers to a group or a prefix list."""
    init_rule(rule, *arguments, **options)
    rule.peer = next((peer for peer in arguments if isinstance(peer, dict)), rule.ip_range)


ELBv2Backend.set_subnets = set_subnets
EC2Response.modify_managed_prefix_list = modify_prefix_list
SecurityGroupRule.__init__ = init_described_rule
SecurityGroupRule.description = property(lambda rule: rule.peer.get("Description"))
