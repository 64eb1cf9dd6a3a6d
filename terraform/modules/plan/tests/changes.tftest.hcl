# What becomes of a changed map while the cluster runs.
variables {
  cluster = "shop"
  regions = {
    eu = { region = "eu-west-1", cidr = "10.1.0.0/16", zones = { a = 1, b = 2 } }
    us = { region = "us-east-1", cidr = "10.2.0.0/20", zones = { c = 1 } }
  }
}

run "founded" {
  assert {
    condition     = !anytrue(values(output.nodes)[*].join)
    error_message = "a node waits for a cluster that nobody founds: ${jsonencode(output.nodes)}"
  }
}

run "more_nodes_zones_and_regions_join" {
  command = plan
  variables {
    regions = {
      ap = { region = "ap-southeast-1", cidr = "10.3.0.0/16", zones = { a = 1 } }
      eu = { region = "eu-west-1", cidr = "10.1.0.0/16", zones = { a = 2, b = 2, c = 1 } }
      us = { region = "us-east-1", cidr = "10.2.0.0/20", zones = { c = 1 } }
    }
  }
  assert {
    condition     = join(" ", [for id, node in output.nodes : id if node.join]) == "ap-a-1 eu-a-2 eu-c-1"
    error_message = "others join: ${jsonencode(output.nodes)}"
  }
  assert {
    condition     = output.topology == run.founded.topology
    error_message = "machines are told of nodes that the cluster does not have yet:\n${output.topology}"
  }
}

run "a_single_zone_has_several_seeds" {
  command = plan
  variables {
    regions = {
      eu = { region = "eu-west-1", cidr = "10.1.0.0/16", zones = { a = 1, b = 2 } }
      us = { region = "us-east-1", cidr = "10.2.0.0/20", zones = { c = 4 } }
    }
  }
  assert {
    condition     = join(" ", regexall("10\\.[0-9.]+", output.client_config)) == "10.1.0.4 10.1.16.4 10.2.2.4 10.2.2.5 10.2.2.6"
    error_message = "wrong seeds:\n${output.client_config}"
  }
}

run "a_node_less_is_refused" {
  command = plan
  variables {
    regions = {
      eu = { region = "eu-west-1", cidr = "10.1.0.0/16", zones = { a = 1, b = 1 } }
      us = { region = "us-east-1", cidr = "10.2.0.0/20", zones = { c = 1 } }
    }
  }
  expect_failures = [output.nodes]
}

run "a_region_less_is_refused" {
  command = plan
  variables {
    regions = { eu = { region = "eu-west-1", cidr = "10.1.0.0/16", zones = { a = 1, b = 2 } } }
  }
  expect_failures = [output.nodes]
}

run "another_network_is_refused" {
  command = plan
  variables {
    regions = {
      eu = { region = "eu-west-1", cidr = "10.4.0.0/16", zones = { a = 1, b = 2 } }
      us = { region = "us-east-1", cidr = "10.2.0.0/20", zones = { c = 1 } }
    }
  }
  expect_failures = [terraform_data.topology]
}

run "other_partitions_are_refused" {
  command = plan
  variables {
    partitions = 2048
  }
  expect_failures = [terraform_data.topology]
}

run "another_port_is_refused" {
  command = plan
  variables {
    port = 7500
  }
  expect_failures = [terraform_data.topology]
}

run "another_name_is_refused" {
  command = plan
  variables {
    cluster = "store"
  }
  expect_failures = [terraform_data.topology]
}

# As `scripts/change-nodes` does it, once others have the data of eu-b-2.
run "a_node_less" {
  plan_options {
    replace = [terraform_data.topology]
  }
  variables {
    regions = {
      eu = { region = "eu-west-1", cidr = "10.1.0.0/16", zones = { a = 1, b = 1 } }
      us = { region = "us-east-1", cidr = "10.2.0.0/20", zones = { c = 1 } }
    }
  }
  assert {
    condition     = !strcontains(output.topology, "eu-b-2")
    error_message = "the node is still there:\n${output.topology}"
  }
}

run "a_founder_that_comes_back_joins" {
  command = plan
  assert {
    condition     = output.nodes.eu-b-2.join
    error_message = "a node founds a cluster that runs already"
  }
}
