# A node outlives its machine: address and disk stay, and the instance that has both can be replaced at any time.
#
# No change of a variable touches a running instance (`ignore_changes = all`). `scripts/replace-nodes` brings changes to
# one node at a time.

data "aws_ami" "debian" {
  region      = local.region
  count       = var.image == null ? 1 : 0
  most_recent = true
  owners      = ["136693071363"] # Debian
  filter {
    name   = "name"
    values = ["debian-12-${var.architecture}-*"]
  }
}

resource "aws_network_interface" "node" {
  region          = local.region
  for_each        = local.nodes
  subnet_id       = aws_subnet.nodes[each.value.rack].id
  private_ips     = [each.value.address]
  security_groups = [aws_security_group.nodes.id]
  tags            = { Name = "${local.name}-${each.key}" }
}

resource "aws_ebs_volume" "node" {
  region            = local.region
  for_each          = local.nodes
  availability_zone = local.dc.racks[each.value.rack].zone
  type              = "gp3"
  size              = var.disk.size
  iops              = var.disk.iops
  throughput        = var.disk.throughput
  encrypted         = true
  final_snapshot    = !var.allow_destroy
  tags              = { Name = "${local.name}-${each.key}" }
  depends_on        = [aws_vpc.dc] # its postcondition must also hold for a plan with `-target`
}

# A volume that was deleted in AWS, or removed from the state, is planned as a creation, which `replace_triggered_by` ignores.
# This turns it into a replacement.
resource "terraform_data" "disk" {
  for_each         = local.nodes
  triggers_replace = aws_ebs_volume.node[each.key].id
}

resource "aws_instance" "node" {
  region               = local.region
  for_each             = local.nodes
  ami                  = var.image == null ? data.aws_ami.debian[0].id : var.image
  instance_type        = var.instance_type
  iam_instance_profile = aws_iam_instance_profile.node[each.key].name
  user_data_base64     = base64gzip(local.user_data[each.key])
  tags                 = { Name = "${local.name}-${each.key}" }
  primary_network_interface {
    network_interface_id = aws_network_interface.node[each.key].id
  }
  metadata_options {
    http_endpoint               = "enabled"
    http_tokens                 = "required"
    http_put_response_hop_limit = 1
  }
  root_block_device {
    volume_type = "gp3"
    volume_size = 16
    encrypted   = true
  }
  # What a new instance asks for at once.
  depends_on = [aws_iam_role_policy.node, aws_route_table_association.nodes, aws_s3_object.package, aws_vpc_endpoint.secrets]
  lifecycle {
    ignore_changes = all
    # The user data names the volume. The first entry covers a state that has no `terraform_data.disk` yet.
    replace_triggered_by = [aws_ebs_volume.node[each.key].id, terraform_data.disk[each.key]]
    precondition {
      condition     = length(base64gzip(local.user_data[each.key])) <= local.user_data_base64_max
      error_message = "The user data of ${each.key} exceeds EC2's limit of 16 KiB. Use fewer nodes, or shorten `settings` and `environment`."
    }
  }
}

resource "aws_volume_attachment" "node" {
  region      = local.region
  for_each    = local.nodes
  device_name = "/dev/sdf"
  volume_id   = aws_ebs_volume.node[each.key].id
  instance_id = aws_instance.node[each.key].id
  # The node stops cleanly before it loses its disk.
  stop_instance_before_detaching = true
}
