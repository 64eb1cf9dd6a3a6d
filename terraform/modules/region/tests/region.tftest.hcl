# With a mock provider: what a node is told, and who may read what.

mock_provider "aws" {
  mock_resource "aws_secretsmanager_secret" {
    defaults = { arn = "arn:aws:secretsmanager:eu-west-1:123456789012:secret:one" }
  }
  mock_resource "aws_ebs_volume" {
    defaults = { id = "vol-0123456789abcdef0" }
  }
  mock_resource "aws_instance" {
    defaults = { id = "i-0123456789abcdef0" }
  }
  mock_resource "aws_s3_bucket" {
    defaults = { id = "packages", arn = "arn:aws:s3:::packages" }
  }
  mock_resource "aws_iam_role" {
    defaults = { unique_id = "AROAEXAMPLE", arn = "arn:aws:iam::123456789012:role/one" }
  }
  mock_resource "aws_launch_template" {
    defaults = { id = "lt-0123456789abcdef0" }
  }
  mock_resource "aws_cloudformation_stack" {
    defaults = { outputs = { Arn = "arn:aws:lambda:eu-west-1:123456789012:function:signer" } }
  }
}

variables {
  datacenter = "eu"
  package    = "tests/package.deb"
  plan = {
    cluster  = "shop"
    port     = 7400
    topology = "cluster = \"shop\"\n"
    datacenters = {
      eu = {
        region = "eu-west-1"
        cidr   = "10.1.0.0/16"
        racks  = { a = { zone = "eu-west-1a", nodes_cidr = "10.1.0.0/20", services_cidr = "10.1.128.0/20" } }
        nodes  = { eu-a-1 = { rack = "a", address = "10.1.0.4", join = false } }
      }
    }
  }
}

run "node" {
  assert {
    condition     = aws_network_interface.node["eu-a-1"].private_ips == toset(["10.1.0.4"])
    error_message = "the node has another address than planned"
  }
  assert {
    condition     = aws_ebs_volume.node["eu-a-1"].encrypted && aws_ebs_volume.node["eu-a-1"].final_snapshot
    error_message = "the disk is not encrypted, or leaves no snapshot"
  }
  assert {
    condition     = aws_volume_attachment.node["eu-a-1"].stop_instance_before_detaching
    error_message = "the disk is taken from a running node"
  }
  assert {
    condition = [for s in jsondecode(aws_iam_role_policy.node["eu-a-1"].policy).Statement : s.Resource if s.Action == "secretsmanager:GetSecretValue"
    ] == ["arn:aws:secretsmanager:eu-west-1:123456789012:secret:one"]
    error_message = "the role reads other secrets than its own"
  }
  assert {
    condition = alltrue([for text in [
      "DISK=vol-0123456789abcdef0", "nvme-Amazon_Elastic_Block_Store_vol0123456789abcdef0", "PACKAGE_SHA256=${filesha256("tests/package.deb")}"
    ] : strcontains(local.user_data["eu-a-1"], text)])
    error_message = "the user data lacks something:\n${local.user_data["eu-a-1"]}"
  }
  assert {
    condition     = endswith(output.nodes.eu-a-1.status, "admin@i-0123456789abcdef0 sudo atoll status --profile /etc/atoll/client.toml")
    error_message = "another command: ${output.nodes.eu-a-1.status}"
  }
}

run "a_first_machine_may_found_the_cluster" {
  command = plan
  assert {
    condition     = strcontains(local.user_data["eu-a-1"], "ATOLL_CLUSTER_EXISTS=false")
    error_message = "the node would wait for a cluster that does not exist"
  }
}

run "a_replacement_waits_for_the_cluster" {
  command = plan
  override_data {
    target = data.aws_secretsmanager_secret_versions.node
    values = { versions = [{ version_id = "one" }] }
  }
  assert {
    condition     = strcontains(local.user_data["eu-a-1"], "ATOLL_CLUSTER_EXISTS=true")
    error_message = "the node could found a second cluster"
  }
}

run "no_servers_come_by_themselves_unless_allowed" {
  assert {
    condition     = length(aws_autoscaling_group.rack) + length(aws_kms_key.signer) == 0 && output.elastic == null
    error_message = "there is a group, or a signer"
  }
  assert {
    condition     = !strcontains(local.user_data["eu-a-1"], "[scale]")
    error_message = "earlier releases refuse this configuration"
  }
}

run "servers_come_and_go" {
  variables {
    elastic_max = 3
  }
  assert {
    condition     = aws_autoscaling_group.rack["a"].max_size == 3 && aws_autoscaling_group.rack["a"].min_size == 0
    error_message = "the group has other limits"
  }
  assert {
    condition     = alltrue([for hook in aws_autoscaling_group.rack["a"].initial_lifecycle_hook : hook.default_result == "ABANDON"])
    error_message = "a machine ends although its node could not leave"
  }
  assert {
    condition     = one(one(aws_autoscaling_group.rack["a"].instance_lifecycle_policy).retention_triggers).terminate_hook_abandon == "retain"
    error_message = "a machine ends although its node could not leave"
  }
  assert {
    condition = [for s in jsondecode(aws_iam_role_policy.elastic[0].policy).Statement : s.Resource if contains(flatten([s.Action]), "s3:PutObject")
    ] == ["arn:aws:s3:::packages/identities/$${aws:userid}/*"]
    error_message = "a server could write for another one"
  }
  assert {
    condition = alltrue([for text in ["IDENTITIES=s3://packages/identities/AROAEXAMPLE", "id = \"@NODE@\"", "join = true", "[scale]"
    ] : strcontains(local.elastic_user_data["a"], text)])
    error_message = "the user data lacks something:\n${local.elastic_user_data["a"]}"
  }
  assert {
    condition     = length(aws_launch_template.rack["a"].user_data) <= 16384 * 4 / 3
    error_message = "the user data is longer than the cloud takes"
  }
}

run "alarms_cover_autoscaled_servers_and_certificates" {
  command = plan
  variables {
    elastic_max = 3
  }
  assert {
    condition     = aws_cloudwatch_metric_alarm.host["eu-a-1"].alarm_actions == toset([aws_sns_topic.alarms.arn])
    error_message = "AWS refuses `ec2:recover` for some instance types"
  }
  assert {
    condition = alltrue(flatten([for text in [local.user_data["eu-a-1"], local.elastic_user_data["a"]] : [
      for alarm in [aws_cloudwatch_metric_alarm.nodes_down, aws_cloudwatch_metric_alarm.certificates] : [
        contains(flatten(yamldecode(text).runcmd), "atoll-report.timer"),
        strcontains(text, "report 7401 eu-west-1 ${alarm.namespace} ${alarm.dimensions.Datacenter}"),
        strcontains(text, "\"${alarm.metric_name}\""),
    ]]]))
    error_message = "an alarm watches a metric that a machine does not publish"
  }
  assert {
    condition     = keys(aws_iam_role_policy.metrics) == ["elastic", "eu-a-1"]
    error_message = "a machine may not publish its metrics"
  }
}

run "a_group_with_servers_is_not_deleted" {
  command = plan
  override_data {
    target = data.aws_autoscaling_groups.deployed
    values = { names = ["atoll-shop-eu-a"] }
  }
  override_data {
    target = data.aws_instances.dropped
    values = { ids = ["i-0123456789abcdef1"] }
  }
  expect_failures = [terraform_data.group_removal]
}

run "a_new_node_joins" {
  variables {
    plan = {
      cluster  = "shop"
      port     = 7400
      topology = "cluster = \"shop\"\n"
      datacenters = {
        eu = {
          region = "eu-west-1"
          cidr   = "10.1.0.0/16"
          racks  = { a = { zone = "eu-west-1a", nodes_cidr = "10.1.0.0/20", services_cidr = "10.1.128.0/20" } }
          nodes = {
            eu-a-1 = { rack = "a", address = "10.1.0.4", join = false }
            eu-a-2 = { rack = "a", address = "10.1.0.5", join = true }
          }
        }
      }
    }
  }
  assert {
    condition     = [for text in values(local.user_data) : strcontains(text, "join = true")] == [false, true]
    error_message = "the wrong nodes join"
  }
}

run "no_snapshot_if_destroy_is_allowed" {
  variables {
    allow_destroy = true
  }
  assert {
    condition     = !aws_ebs_volume.node["eu-a-1"].final_snapshot && aws_secretsmanager_secret.node["eu-a-1"].recovery_window_in_days == 0
    error_message = "something would be left after destroy"
  }
}

run "the_whole_vpc_reaches_the_endpoints" {
  command = plan
  assert {
    condition     = contains(flatten([for rule in aws_security_group.services.ingress : rule.cidr_blocks if rule.to_port == 443]), "10.1.0.0/16")
    error_message = "private DNS sends other machines of the VPC to endpoints that refuse them"
  }
}

run "no_operator_key" {
  assert {
    condition     = length(yamldecode(local.user_data["eu-a-1"]).ssh_authorized_keys) == 0
    error_message = "the node has a key"
  }
}

run "one_operator_key" {
  variables {
    operator_key = "ssh-ed25519 AAAA alice\n"
  }
  assert {
    condition     = yamldecode(local.user_data["eu-a-1"]).ssh_authorized_keys == ["ssh-ed25519 AAAA alice"]
    error_message = "the node has other keys"
  }
}

run "several_operator_keys" {
  variables {
    operator_key = "ssh-ed25519 AAAA alice\r\n\n  ecdsa-sha2-nistp256 BBBB\n"
    elastic_max  = 1
  }
  assert {
    condition = alltrue([for text in [local.user_data["eu-a-1"], local.elastic_user_data["a"]] :
      yamldecode(text).ssh_authorized_keys == ["ssh-ed25519 AAAA alice", "ecdsa-sha2-nistp256 BBBB"]
    ])
    error_message = "a machine lacks a key"
  }
}

run "a_private_key_after_a_public_one" {
  command = plan
  variables {
    operator_key = "ssh-ed25519 AAAA alice\n-----BEGIN OPENSSH PRIVATE KEY-----"
  }
  expect_failures = [var.operator_key]
}

run "refused" {
  command = plan
  variables {
    package       = "tests/none.deb"
    image         = "debian"
    architecture  = "x86"
    instance_type = "large"
    disk          = { size = 1 }
    elastic_max   = 1.5
    operator_key  = "-----BEGIN OPENSSH PRIVATE KEY-----"
    alarm_email   = "ops"
  }
  expect_failures = [
    var.package, var.image, var.architecture, var.instance_type, var.disk, var.elastic_max, var.operator_key, var.alarm_email
  ]
}

run "gp3_throughput_per_iops" {
  command = plan
  variables {
    disk = { throughput = 751 }
  }
  expect_failures = [var.disk]
}

run "gp3_iops_per_gib" {
  command = plan
  variables {
    disk = { size = 10, iops = 5001 }
  }
  expect_failures = [var.disk]
}

run "compaction_follows_the_disk" {
  variables {
    disk = { size = 10, iops = 5000, throughput = 1000 }
  }
  assert {
    condition     = strcontains(local.user_data["eu-a-1"], "compaction_bytes_per_second_max = \"250MiB\"")
    error_message = "compaction is not limited to a quarter of the throughput"
  }
}

run "closed_by_default" {
  assert {
    condition     = strcontains(local.user_data["eu-a-1"], "127.0.0.1:7401") && length(aws_vpc_security_group_ingress_rule.monitoring) + length(aws_vpc_security_group_ingress_rule.gateway) == 0 && output.load_balancer == null
    error_message = "the admin port or the gateway is reachable"
  }
}

run "clients_and_monitoring" {
  variables {
    client_cidrs     = ["10.9.0.0/16"]
    monitoring_cidrs = ["10.8.0.0/24"]
    collector        = { cidrs = ["0.0.0.0/0"], port = 443 }
  }
  assert {
    condition     = strcontains(local.user_data["eu-a-1"], "0.0.0.0:7401")
    error_message = "the admin port listens on loopback"
  }
  assert {
    condition     = [for rule in aws_vpc_security_group_ingress_rule.monitoring : "${rule.cidr_ipv4}:${rule.to_port}"] == ["10.8.0.0/24:7401"]
    error_message = "the wrong networks may scrape"
  }
  assert {
    condition     = aws_vpc_security_group_egress_rule.collector["0.0.0.0/0"].to_port == 443
    error_message = "nodes cannot reach the collector"
  }
  assert {
    condition     = one(aws_ec2_managed_prefix_list.peers["clients"].entry).cidr == "10.9.0.0/16" && aws_vpc_security_group_ingress_rule.quic["clients"].to_port == 7400
    error_message = "clients cannot connect"
  }
}

run "settings_override_defaults" {
  variables {
    elastic_max = 1
    settings    = { storage = { compaction_bytes_per_second_max = 0 }, scale = { requests_per_second_max = 9 } }
  }
  assert {
    condition = alltrue([for text in ["compaction_bytes_per_second_max = 0", "requests_per_second_max = 9", "command = [\"/usr"] :
      strcontains(local.user_data["eu-a-1"], text) && strcontains(local.elastic_user_data["a"], text)
    ])
    error_message = "a setting is missing"
  }
  assert {
    condition     = aws_autoscaling_group.rack["a"].protect_from_scale_in
    error_message = "AWS may choose instances to terminate"
  }
}

run "groups_can_be_force_deleted" {
  variables {
    elastic_max   = 1
    allow_destroy = true
  }
  assert {
    condition     = one(one(aws_autoscaling_group.rack["a"].instance_lifecycle_policy).retention_triggers).terminate_hook_abandon == "terminate"
    error_message = "AWS refuses to force-delete a group that retains instances"
  }
}

run "load_balancer_of_an_older_release" {
  command = plan
  variables {
    load_balancer = { health_path = "/readyz" }
  }
  assert {
    condition     = [for check in aws_lb_target_group.gateway[0].health_check : "${check.path} ${check.matcher}"] == ["/readyz 200"]
    error_message = "`health_path` is not used"
  }
}

run "load_balancer" {
  variables {
    load_balancer = { names = ["kv.example.com"] }
    settings      = { gateway = { http = "0.0.0.0:8000" } }
  }
  assert {
    condition     = aws_lb.gateway[0].internal && one(aws_lb_target_group.gateway[0].health_check).path == "/trafficz"
    error_message = "the load balancer is public, or does not check /trafficz"
  }
  assert {
    condition     = one(aws_lb_target_group.gateway[0].health_check).matcher == "200,404"
    error_message = "nodes without /trafficz get no traffic during an upgrade"
  }
  assert {
    condition     = [for rule in aws_vpc_security_group_ingress_rule.from_balancer : rule.to_port] == [8000, 7401] && aws_lb_target_group.gateway[0].port == 8000
    error_message = "the load balancer cannot reach the gateway and the admin port"
  }
  assert {
    condition     = contains(output.nodes.eu-a-1.shared.gateway.hosts, "kv.example.com")
    error_message = "the certificate would lack a name"
  }
  assert {
    condition     = contains(flatten(yamldecode(local.user_data["eu-a-1"]).runcmd), "atoll-refresh.timer")
    error_message = "renewed certificates would not reach the machine"
  }
  assert {
    condition     = !can(regex("redis|memcached", local.settings_toml)) && length(aws_lb_listener.protocol) == 0 && length(output.load_balancer) == 3
    error_message = "Redis or memcached is on by default"
  }
}

run "redis_and_memcached_with_credentials" {
  variables {
    load_balancer = {}
    elastic_max   = 1
    client_cidrs  = ["10.9.0.0/16"]
    redis         = true
    memcached     = {}
  }
  assert {
    condition = alltrue([for text in ["redis = \"0.0.0.0:6379\"", "memcached = \"0.0.0.0:11211\""] :
      strcontains(local.user_data["eu-a-1"], text) && strcontains(local.elastic_user_data["a"], text)
    ]) && !can(regex("plaintext|_client", local.settings_toml))
    error_message = "a gateway is off, or needs no TLS or credentials"
  }
  assert {
    condition     = [for group in aws_lb_target_group.protocol : "${group.port} ${one(group.health_check).path}"] == ["11211 /trafficz", "6379 /trafficz"]
    error_message = "a port is not forwarded, or not checked by /trafficz"
  }
  assert {
    condition     = length(aws_lb_target_group_attachment.protocol) == 2 && length(aws_autoscaling_attachment.protocol) == 2
    error_message = "fixed or autoscaled nodes are not targets"
  }
  assert {
    condition     = [for rule in aws_vpc_security_group_ingress_rule.from_balancer : rule.to_port] == [7480, 7401, 11211, 6379] && length(aws_vpc_security_group_ingress_rule.protocol) == 4
    error_message = "clients cannot reach the load balancer, or it cannot reach the nodes"
  }
  assert {
    condition     = output.load_balancer.redis_url == "rediss://NAME:PASSWORD@${aws_lb.gateway[0].dns_name}:6379/0"
    error_message = "the Redis URL is wrong"
  }
}

run "memcached_for_named_networks" {
  command = plan
  variables {
    load_balancer = {}
    client_cidrs  = ["10.9.0.0/16"]
    memcached     = { cidrs = ["10.9.1.0/24"], client = "cache", plaintext = true, database = 2 }
  }
  assert {
    condition     = strcontains(local.settings_toml, "memcached_client = \"cache\"\nmemcached_database = 2\nplaintext = [\"memcached\"]") && !strcontains(local.settings_toml, "redis")
    error_message = "a setting is missing, or Redis is on"
  }
  assert {
    condition     = keys(aws_vpc_security_group_ingress_rule.memcached) == ["10.9.1.0/24"] && length(aws_vpc_security_group_ingress_rule.protocol) == 0
    error_message = "other networks can reach memcached"
  }
}

run "memcached_without_credentials_needs_networks" {
  command = plan
  variables {
    memcached = { client = "cache" }
    settings  = { gateway = { memcached_client = "cache" } }
  }
  expect_failures = [var.memcached, var.settings]
}

run "memcached_without_tls_needs_networks" {
  command = plan
  variables {
    memcached = { plaintext = true }
  }
  expect_failures = [var.memcached]
}

run "memcached_for_every_network" {
  command = plan
  variables {
    memcached = { client = "cache", cidrs = ["0.0.0.0/0"] }
  }
  expect_failures = [var.memcached]
}

run "memcached_without_a_certificate" {
  command = plan
  variables {
    load_balancer = {}
    memcached     = {}
    settings      = { gateway = { certificate = null, key = null, allow_plaintext = true } }
  }
  expect_failures = [aws_lb_target_group.protocol]
}

run "redis_needs_the_load_balancer" {
  command = plan
  variables {
    redis = true
  }
  expect_failures = [aws_lb_target_group.protocol]
}

run "redis_port_is_taken" {
  command = plan
  variables {
    redis         = true
    load_balancer = { port = 6379 }
  }
  expect_failures = [aws_lb_target_group.protocol]
}

run "invalid_networks_and_settings" {
  command = plan
  variables {
    client_cidrs     = ["10.9.0.1/16"]
    monitoring_cidrs = ["::/0"]
    collector        = { cidrs = [], port = 0 }
    load_balancer    = { names = ["https://kv"] }
    settings         = { cache_bytes = 1 }
    environment      = { "A B" = "c" }
    secret_files     = ["../key"]
  }
  expect_failures = [
    var.client_cidrs, var.monitoring_cidrs, var.collector, var.load_balancer, var.settings, var.environment, var.secret_files
  ]
}

run "reserved_settings_and_files" {
  command = plan
  variables {
    settings     = { node = { id = "other" } }
    secret_files = ["ca.key"]
  }
  expect_failures = [var.settings, var.secret_files]
}
