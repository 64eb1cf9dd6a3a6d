# Which nodes the cluster has, and what that means for those of the map: new ones join, and none may just vanish.

# It stays as it is until `scripts/change-nodes` replaces it.
resource "terraform_data" "topology" {
  input = local.topology
  lifecycle {
    ignore_changes        = [input]
    create_before_destroy = true # an interrupted change must not leave the state without one
    postcondition {
      # The first lines, and the nodes that stay.
      condition = alltrue([for part in split("\n\n", trimspace(self.input)) :
        contains(split("\n\n", trimspace(local.topology)), part)
      if !startswith(part, "[[dc]]") && try(contains(keys(local.nodes), regex("id = \"(.+)\"", part)[0]), true)])
      error_message = "The cluster's name, partitions and port, and the networks of datacenters with nodes, cannot be changed. Undo the change, or create a second cluster. If the cluster has never run, start again with `terraform destroy`."
    }
  }
}

# Remembers which of these founded the cluster. Once that one is replaced, every machine that is made joins.
resource "terraform_data" "founding" {
  input = terraform_data.topology.id
  lifecycle {
    ignore_changes = [input]
  }
}

locals {
  present  = flatten(regexall("id = \"(.+)\"", terraform_data.topology.input))
  founders = terraform_data.topology.id == terraform_data.founding.output ? local.present : []
  members  = { for id, node in local.nodes : id => merge(node, { join = !contains(local.founders, id) }) }
  vanished = setsubtract(local.present, keys(local.nodes))
}
