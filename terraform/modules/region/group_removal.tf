# Refuses a plan that deletes an auto-scaling group with servers: `elastic_max = 0`, or a removed zone.
#
# The provider lifts scale-in protection to delete a group, and the same apply removes the permissions that a hand-over needs.
# Terraform checks no conditions of a resource that it deletes, so this asks AWS which groups exist.

data "aws_autoscaling_groups" "deployed" {
  region = local.region
  filter {
    name   = "tag:atoll-cluster"
    values = [var.plan.cluster]
  }
  filter {
    name   = "tag:atoll-dc"
    values = [var.datacenter]
  }
}

# Only for groups that the plan deletes: a search for instances can fail while any zone is disrupted.
data "aws_instances" "dropped" {
  region        = local.region
  for_each      = setsubtract(data.aws_autoscaling_groups.deployed.names, values(local.group_names))
  instance_tags = { "aws:autoscaling:groupName" = each.key }
  # A stopped server keeps its data.
  instance_state_names = ["pending", "running", "stopping", "stopped"]
}

locals {
  dropped_servers = sort(flatten([for group in data.aws_instances.dropped : group.ids]))
}

# As a condition of the data source, this would be deferred until the apply whenever the topology changes.
resource "terraform_data" "group_removal" {
  lifecycle {
    precondition {
      condition     = length(local.dropped_servers) == 0
      error_message = <<-EOT
        This change would terminate autoscaled servers of ${var.datacenter} before they have handed over their data: ${join(", ", local.dropped_servers)}. Undo it, or stop scaling out and remove each server first:

          scripts/atoll scale set ${var.datacenter} --min 1 --max 1
          aws autoscaling terminate-instance-in-auto-scaling-group --region ${local.region} --should-decrement-desired-capacity --instance-id ID

        Each server is terminated once its node has left the cluster. Then try again.
      EOT
    }
  }
}
