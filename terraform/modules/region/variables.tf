variable "datacenter" {
  description = "Which datacenter of the plan this is."
  type        = string
  nullable    = false
  validation {
    condition     = length(var.datacenter) > 0
    error_message = "`datacenter` is the name of a datacenter, as in the `regions` of the plan."
  }
}

variable "plan" {
  description = "The module `plan`, whole."
  type = object({
    cluster  = string
    port     = number
    topology = string
    datacenters = map(object({
      region = string
      cidr   = string
      racks  = map(object({ zone = string, nodes_cidr = string, services_cidr = string }))
      nodes  = map(object({ rack = string, address = string, join = bool }))
    }))
  })
  nullable = false
  validation {
    condition     = length(var.plan.datacenters) > 0
    error_message = "`plan` has no datacenters: pass the module `plan`."
  }
}

variable "package" {
  description = "The Debian package of Atoll: a file on this machine."
  type        = string
  nullable    = false
  validation {
    condition     = endswith(var.package, ".deb") && fileexists(var.package)
    error_message = "`package` is no `.deb` file on this machine: download it, or build it with `cargo xtask dist`."
  }
}

variable "image" {
  description = "Machine image with Debian 12, awscli and cloud-init, as in Debian's own images; null takes the newest of these."
  type        = string
  default     = null
  validation {
    condition     = var.image == null || can(regex("^ami-[0-9a-f]+$", var.image))
    error_message = "`image` is an id such as `ami-0123456789abcdef0`, or null."
  }
}

variable "architecture" {
  description = "Processor of instances, package and image: `amd64` or `arm64`."
  type        = string
  default     = "amd64"
  nullable    = false
  validation {
    condition     = contains(["amd64", "arm64"], var.architecture)
    error_message = "`architecture` is `amd64` or `arm64`."
  }
}

variable "instance_type" {
  description = "A Nitro instance type. Data is stored on EBS, so instance storage is not used."
  type        = string
  default     = "m6i.large"
  nullable    = false
  validation {
    condition     = can(regex("^[a-z0-9-]+\\.[a-z0-9-]+$", var.instance_type))
    error_message = "`instance_type` is a type such as `m6i.large`."
  }
}

variable "disk" {
  description = "The data disk of each node: GiB, operations and MiB per second. It can grow, but not shrink."
  type        = object({ size = optional(number, 100), iops = optional(number, 3000), throughput = optional(number, 125) })
  default     = {}
  nullable    = false
  validation {
    condition     = var.disk.size >= 10 && var.disk.size <= 16384
    error_message = "`disk.size` is 10 to 16384 GiB."
  }
  validation {
    condition     = var.disk.iops >= 3000 && var.disk.iops <= 16000 && var.disk.throughput >= 125 && var.disk.throughput <= 1000
    error_message = "`disk.iops` is 3000 to 16000, and `disk.throughput` 125 to 1000."
  }
  validation {
    condition     = var.disk.throughput * 4 <= var.disk.iops
    error_message = "gp3 allows 0.25 MiB/s per IOPS. Raise `disk.iops` to ${var.disk.throughput * 4}, or lower `disk.throughput`."
  }
  validation {
    condition     = var.disk.iops <= var.disk.size * 500
    error_message = "gp3 allows 500 IOPS per GiB. Raise `disk.size` to ${ceil(var.disk.iops / 500)}, or lower `disk.iops`."
  }
}

variable "elastic_max" {
  description = "Most servers that each rack gets by itself when its traffic grows, beside the nodes of the map; 0 for none, which is refused while such servers exist."
  type        = number
  default     = 0
  nullable    = false
  validation {
    condition     = var.elastic_max >= 0 && var.elastic_max <= 100 && floor(var.elastic_max) == var.elastic_max
    error_message = "`elastic_max` is 0 to 100."
  }
}

variable "operator_key" {
  description = "Public SSH keys of the operators, one per line, for the user `admin` of each node; empty for none."
  type        = string
  default     = ""
  nullable    = false
  validation {
    condition = var.operator_key == "" || (trimspace(var.operator_key) != "" && alltrue([
      for line in split("\n", var.operator_key) : can(regex("^((ssh|ecdsa|sk)-[^ ]+ [A-Za-z0-9+/=]+( .*)?)?$", trimspace(line)))
    ]))
    error_message = "`operator_key` has one public key per line, such as `ssh-ed25519 AAAA… alice`, and never a private one."
  }
}

variable "alarm_email" {
  description = "Who hears of alarms; empty for nobody."
  type        = string
  default     = ""
  nullable    = false
  validation {
    condition     = var.alarm_email == "" || can(regex("^[^@ ]+@[^@ ]+$", var.alarm_email))
    error_message = "`alarm_email` is an address such as `ops@example.com`, or empty."
  }
}

variable "allow_destroy" {
  description = "Lets `destroy` remove disks without a last snapshot, and secrets at once. Apply it before you destroy."
  type        = bool
  default     = false
  nullable    = false
  validation {
    condition     = contains([true, false], var.allow_destroy)
    error_message = "`allow_destroy` is true or false."
  }
}

variable "client_cidrs" {
  description = "Networks outside the cluster that may connect to the nodes, gateways and load balancer."
  type        = set(string)
  default     = []
  nullable    = false
  validation {
    condition     = alltrue([for cidr in var.client_cidrs : can(cidrnetmask(cidr)) && try(cidrsubnet(cidr, 0, 0) == cidr, false)])
    error_message = "`client_cidrs` must list IPv4 networks without host bits, such as `10.9.0.0/16`."
  }
}

variable "monitoring_cidrs" {
  description = "Networks that may read metrics and health checks on TCP port 7401, which has no authentication."
  type        = set(string)
  default     = []
  nullable    = false
  validation {
    condition     = alltrue([for cidr in var.monitoring_cidrs : can(cidrnetmask(cidr)) && try(cidrsubnet(cidr, 0, 0) == cidr, false)])
    error_message = "`monitoring_cidrs` must list IPv4 networks without host bits, such as `10.9.0.0/16`."
  }
}

variable "collector" {
  description = "Networks and TCP port to which nodes may push telemetry. Set the URL in `settings.telemetry.otlp`."
  type        = object({ cidrs = set(string), port = optional(number, 4318) })
  default     = { cidrs = [] }
  nullable    = false
  validation {
    condition     = alltrue([for cidr in var.collector.cidrs : can(cidrnetmask(cidr)) && try(cidrsubnet(cidr, 0, 0) == cidr, false)])
    error_message = "`collector.cidrs` must list IPv4 networks without host bits, such as `10.9.0.0/16`."
  }
  validation {
    condition     = var.collector.port >= 1 && var.collector.port <= 65535 && var.collector.port % 1 == 0
    error_message = "`collector.port` must be an integer from 1 to 65535."
  }
}

variable "load_balancer" {
  description = "Enables the HTTP gateways behind an internal load balancer; null for none. `names` are additional DNS names for the certificate."
  type        = object({ port = optional(number, 443), names = optional(list(string), []), health_path = optional(string, "/trafficz") })
  default     = null
  validation {
    condition     = var.load_balancer == null ? true : contains(["/trafficz", "/readyz"], var.load_balancer.health_path)
    error_message = "`load_balancer.health_path` must be `/trafficz`, or `/readyz` for a release without it."
  }
  validation {
    condition     = var.load_balancer == null ? true : var.load_balancer.port >= 1 && var.load_balancer.port <= 65535 && var.load_balancer.port % 1 == 0
    error_message = "`load_balancer.port` must be an integer from 1 to 65535."
  }
  validation {
    condition     = var.load_balancer == null ? true : alltrue([for name in var.load_balancer.names : can(regex("^[A-Za-z0-9][A-Za-z0-9.-]*$", name))])
    error_message = "`load_balancer.names` must list DNS names such as `kv.example.com`, without a scheme or port."
  }
}

variable "redis" {
  description = "Enables the Redis gateways on port 6379 of the load balancer, with TLS."
  type        = bool
  default     = false
  nullable    = false
}

variable "memcached" {
  description = "Enables the memcached gateways on port 11211 of the load balancer; null for none. `cidrs` admits only these networks, `client` is the name of connections without credentials, and `plaintext` turns TLS off."
  type = object({
    database  = optional(number, 0)
    cidrs     = optional(set(string), [])
    client    = optional(string)
    plaintext = optional(bool, false)
  })
  default = null
  validation {
    condition     = var.memcached == null ? true : length(var.memcached.cidrs) > 0 || (var.memcached.client == null && !var.memcached.plaintext)
    error_message = "`memcached.client` and `memcached.plaintext` need `memcached.cidrs`: list the networks that may connect without a client certificate."
  }
  validation {
    condition     = var.memcached == null ? true : alltrue([for cidr in var.memcached.cidrs : try(cidrnetmask(cidr) != "0.0.0.0" && cidrsubnet(cidr, 0, 0) == cidr, false)])
    error_message = "`memcached.cidrs` must list IPv4 networks without host bits, such as `10.9.0.0/16`, and not `0.0.0.0/0`."
  }
  validation {
    condition     = var.memcached == null ? true : var.memcached.database >= 0 && var.memcached.database <= 65535 && var.memcached.database % 1 == 0
    error_message = "`memcached.database` must be a database number, as in `atoll redis list`."
  }
  validation {
    condition     = try(var.memcached.client, null) == null || can(regex("^[A-Za-z0-9][A-Za-z0-9._-]{0,47}$", var.memcached.client))
    error_message = "`memcached.client` must be a client name of up to 48 letters, digits, `.`, `_` and `-`."
  }
}

variable "settings" {
  description = "Node settings by section and key, as in docs/reference/configuration.md. They are visible in the user data: use `secret_files` for secrets."
  type        = any
  default     = {}
  nullable    = false
  validation {
    condition = can(keys(var.settings)) && can([for section, values in var.settings : [for key in keys(values) :
      regex("^\\w+\\.\\w+=[^{]", "${section}.${key}=${jsonencode(values[key])}")
    ]])
    error_message = "`settings` must map sections to keys and values, such as `{ storage = { cache_bytes = \"1GiB\" } }`."
  }
  validation {
    condition     = !anytrue([for section in ["node", "listen", "tls"] : can(var.settings[section])])
    error_message = "Remove `node`, `listen` and `tls` from `settings`: the module derives them from the plan. `monitoring_cidrs` opens the admin port."
  }
  validation {
    condition     = !anytrue([for key in ["redis", "redis_client", "memcached", "memcached_client", "memcached_database", "plaintext"] : can(var.settings.gateway[key])])
    error_message = "Remove `redis*`, `memcached*` and `plaintext` from `settings.gateway`: use the variables `redis` and `memcached`, which also set the firewall."
  }
}

variable "environment" {
  description = "Environment variables of the node process, such as OTEL_RESOURCE_ATTRIBUTES. They are visible in the user data."
  type        = map(string)
  default     = {}
  nullable    = false
  validation {
    condition     = alltrue([for name, value in var.environment : can(regex("^[A-Za-z_]\\w*$", name)) && value != null])
    error_message = "`environment` must map names of letters, digits and underscores to strings."
  }
}

variable "secret_files" {
  description = "Files in your `certs/` directory that `scripts/fill-secrets` delivers to /etc/atoll/certs on every node."
  type        = set(string)
  default     = []
  nullable    = false
  validation {
    condition     = alltrue([for name in var.secret_files : can(regex("^\\w[\\w.-]*$", name))])
    error_message = "`secret_files` must list file names without a directory, such as `otlp-headers`."
  }
  validation {
    condition     = length(setintersection(var.secret_files, ["ca.key", "ca.crt", "node-ca.crt", "node.crt", "node.key"])) == 0
    error_message = "`secret_files` must not include `ca.key`, which stays on your machine, or replace `ca.crt`, `node-ca.crt`, `node.crt` or `node.key`."
  }
}
