"""Acts as the mock's load balancer: checks each target's health, and reads `hello` through it.

usage: balancer.py TARGETS      (the expected number; run in an applied example with `client/`)
"""

import subprocess
import sys

import boto3


def curl(*words):
    return subprocess.check_output(["curl", "-sS", "--fail", "--max-time", "30", *words], text=True)


def main(expected):
    elb, ec2 = boto3.client("elbv2"), boto3.client("ec2")
    (balancer,) = elb.describe_load_balancers()["LoadBalancers"]
    (listener,) = elb.describe_listeners(LoadBalancerArn=balancer["LoadBalancerArn"])["Listeners"]
    arn = listener["DefaultActions"][0]["TargetGroupArn"]
    (group,) = elb.describe_target_groups(TargetGroupArns=[arn])["TargetGroups"]
    targets = elb.describe_target_health(TargetGroupArn=arn)["TargetHealthDescriptions"]
    assert len(targets) == expected, targets
    for target in targets:
        found = ec2.describe_instances(InstanceIds=[target["Target"]["Id"]])
        address = found["Reservations"][0]["Instances"][0]["PrivateIpAddress"]
        curl(f"http://{address}:{group['HealthCheckPort']}{group['HealthCheckPath']}")
        value = curl(
            *["--connect-to", f"::{address}:{group['Port']}", "--cacert", "client/ca.crt"],
            *["--cert", "client/client.crt", "--key", "client/client.key"],
            f"https://{balancer['DNSName']}:{listener['Port']}/v1/keyspaces/default/keys/hello",
        )
        assert value == "world", value


if __name__ == "__main__":
    main(int(sys.argv[1]))
