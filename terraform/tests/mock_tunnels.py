"""EC2 Instance Connect endpoints, which moto lacks. They carry no traffic."""

import secrets

from moto.core.responses import ActionResult
from moto.ec2.responses import EC2Response

endpoints = {}


def create(response):
    name = f"eice-{secrets.token_hex(8)}"
    subnet = response.ec2_backend.get_subnet(response._get_param("SubnetId"))
    account = f"{response.region}:{response.current_account}"
    endpoints[name] = {
        "InstanceConnectEndpointId": name,
        "InstanceConnectEndpointArn": f"arn:aws:ec2:{account}:instance-connect-endpoint/{name}",
        "State": "create-complete",
        "IpAddressType": "ipv4",
        "SubnetId": subnet.id,
        "VpcId": subnet.vpc_id,
        "AvailabilityZone": subnet.availability_zone,
        "PreserveClientIp": response._get_param("PreserveClientIp"),
        "SecurityGroupIds": response._get_param("SecurityGroupIds"),
    }
    return ActionResult({"InstanceConnectEndpoint": endpoints[name]})


def describe(response):
    names = response._get_param("InstanceConnectEndpointIds")
    return ActionResult({"InstanceConnectEndpoints": [endpoints[name] for name in names]})


def delete(response):
    endpoint = endpoints[response._get_param("InstanceConnectEndpointId")]
    endpoint["State"] = "delete-complete"
    return ActionResult({"InstanceConnectEndpoint": endpoint})


EC2Response.create_instance_connect_endpoint = create
EC2Response.describe_instance_connect_endpoints = describe
EC2Response.delete_instance_connect_endpoint = delete
