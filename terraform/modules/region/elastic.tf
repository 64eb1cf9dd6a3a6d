# Servers that come and go with the traffic: an auto-scaling group for each rack.
#
# Nothing but the nodes sets the size of a group (`node/servers`): the cloud may neither replace nor move a machine that has
# data. A machine that is to end, for whatever reason, is held until its node has left the cluster. If that fails, it is kept.

locals {
  is_elastic    = var.elastic_max > 0
  elastic_racks = local.is_elastic ? local.dc.racks : {}
  group_names   = { for rack in keys(local.elastic_racks) : rack => "${local.name}-${var.datacenter}-${rack}" }
  # Longest wait for a node that takes data over, or hands it over. Each call of the command extends it.
  wait_seconds = 7200
}

resource "aws_iam_role" "elastic" {
  count              = local.is_elastic ? 1 : 0
  name               = "${local.name}-${var.datacenter}-elastic"
  assume_role_policy = local.for_machines
}

resource "aws_iam_role_policy" "elastic" {
  count = local.is_elastic ? 1 : 0
  name  = "start"
  role  = aws_iam_role.elastic[0].id
  policy = jsonencode({
    Version = "2012-10-17"
    Statement = [
      { Effect = "Allow", Action = "s3:GetObject", Resource = ["${aws_s3_bucket.package.arn}/*.deb", "${aws_s3_bucket.package.arn}/trust/*"] },
      # What proves who a server is: `aws:userid` is its role and its own number, and no other server has that.
      { Effect = "Allow", Action = ["s3:GetObject", "s3:PutObject"], Resource = "${local.identities}/$${aws:userid}/*" },
    ]
  })
}

resource "aws_iam_instance_profile" "elastic" {
  count = local.is_elastic ? 1 : 0
  name  = "${local.name}-${var.datacenter}-elastic"
  role  = aws_iam_role.elastic[0].name
}

# Any node may be the one that calls the command.
resource "aws_iam_role_policy" "scale" {
  for_each = local.is_elastic ? local.machine_roles : {}
  name     = "scale"
  role     = each.value
  policy = jsonencode({
    Version = "2012-10-17"
    Statement = [
      { Effect = "Allow", Action = ["autoscaling:DescribeAutoScalingGroups", "ec2:DescribeInstances"], Resource = "*" },
      {
        Effect = "Allow"
        Action = [
          "autoscaling:CompleteLifecycleAction", "autoscaling:RecordLifecycleActionHeartbeat",
          "autoscaling:SetDesiredCapacity", "autoscaling:SetInstanceProtection", "autoscaling:TerminateInstanceInAutoScalingGroup",
        ]
        Resource = values(aws_autoscaling_group.rack)[*].arn
      },
      {
        Effect   = "Allow"
        Action   = "ec2:CreateTags"
        Resource = "arn:aws:ec2:${local.region}:${data.aws_caller_identity.here.account_id}:instance/*"
        Condition = {
          StringEquals                = { "aws:ResourceTag/atoll-cluster" = var.plan.cluster, "aws:ResourceTag/atoll-dc" = var.datacenter }
          "ForAllValues:StringEquals" = { "aws:TagKeys" = ["atoll-request"] }
        }
      },
    ]
  })
}

# Addresses of nodes in the map are fixed. The other half of the subnet is for servers that come and go.
resource "aws_ec2_subnet_cidr_reservation" "nodes" {
  region           = local.region
  for_each         = local.elastic_racks
  subnet_id        = aws_subnet.nodes[each.key].id
  cidr_block       = cidrsubnet(each.value.nodes_cidr, 1, 0)
  reservation_type = "explicit"
}

resource "aws_vpc_endpoint" "scale" {
  region              = local.region
  for_each            = toset(local.is_elastic ? ["autoscaling", "ec2"] : [])
  vpc_id              = aws_vpc.dc.id
  service_name        = "com.amazonaws.${local.dc.region}.${each.key}"
  vpc_endpoint_type   = "Interface"
  subnet_ids          = values(aws_subnet.services)[*].id
  security_group_ids  = [aws_security_group.services.id]
  private_dns_enabled = true
}

resource "aws_launch_template" "rack" {
  region        = local.region
  for_each      = local.elastic_racks
  name          = "${local.name}-${var.datacenter}-${each.key}"
  image_id      = var.image == null ? data.aws_ami.debian[0].id : var.image
  instance_type = var.instance_type
  user_data     = base64gzip(local.elastic_user_data[each.key])
  # Servers that come from now on are made by it.
  update_default_version = true
  vpc_security_group_ids = [aws_security_group.nodes.id]
  iam_instance_profile {
    name = aws_iam_instance_profile.elastic[0].name
  }
  metadata_options {
    http_endpoint               = "enabled"
    http_tokens                 = "required"
    http_put_response_hop_limit = 1
  }
  # Its data is on the root disk, and goes with the machine: by then, others have it.
  block_device_mappings {
    device_name = "/dev/xvda"
    ebs {
      volume_type           = "gp3"
      volume_size           = var.disk.size + 16
      iops                  = var.disk.iops
      throughput            = var.disk.throughput
      encrypted             = true
      delete_on_termination = true
    }
  }
  lifecycle {
    precondition {
      condition     = length(base64gzip(local.elastic_user_data[each.key])) <= local.user_data_base64_max
      error_message = "The user data of rack ${each.key} exceeds EC2's limit of 16 KiB. Use fewer nodes, or shorten `settings` and `environment`."
    }
  }
}

resource "aws_autoscaling_group" "rack" {
  region                    = local.region
  for_each                  = local.elastic_racks
  name                      = local.group_names[each.key]
  vpc_zone_identifier       = [aws_subnet.nodes[each.key].id]
  min_size                  = 0
  max_size                  = var.elastic_max
  desired_capacity          = 0
  health_check_type         = "EC2"
  suspended_processes       = ["AZRebalance", "ReplaceUnhealthy"]
  wait_for_capacity_timeout = "0"
  force_delete              = var.allow_destroy
  # A lower size or `elastic_max` must not make AWS choose instances to terminate.
  protect_from_scale_in = true
  launch_template {
    id      = aws_launch_template.rack[each.key].id
    version = "$Latest"
  }
  initial_lifecycle_hook {
    name                 = "launch"
    lifecycle_transition = "autoscaling:EC2_INSTANCE_LAUNCHING"
    heartbeat_timeout    = local.wait_seconds
    default_result       = "ABANDON"
  }
  initial_lifecycle_hook {
    name                 = "end"
    lifecycle_transition = "autoscaling:EC2_INSTANCE_TERMINATING"
    heartbeat_timeout    = local.wait_seconds
    default_result       = "ABANDON"
  }
  instance_lifecycle_policy {
    retention_triggers {
      # AWS refuses to force-delete a group that retains instances.
      terminate_hook_abandon = var.allow_destroy ? "terminate" : "retain"
    }
  }
  dynamic "tag" {
    for_each = { Name = "${local.name}-${var.datacenter}-${each.key}", atoll-cluster = var.plan.cluster, atoll-dc = var.datacenter, atoll-rack = each.key }
    content {
      key                 = tag.key
      value               = tag.value
      propagate_at_launch = true
    }
  }
  depends_on = [
    aws_ec2_subnet_cidr_reservation.nodes, aws_iam_role_policy.elastic, aws_route_table_association.nodes, aws_s3_object.package,
    aws_s3_bucket_notification.signer, terraform_data.group_removal,
  ]
  lifecycle {
    ignore_changes = [desired_capacity]
  }
}
