# Three datacenters with three nodes each. Any node, rack or datacenter can fail.

terraform {
  required_version = ">= 1.7"
  required_providers {
    aws = {
      source  = "hashicorp/aws"
      version = "~> 6.66"
    }
  }
}

provider "aws" {
  region = "eu-west-1"
}

module "plan" {
  source  = "../../modules/plan"
  cluster = "shop"
  regions = {
    ap = { region = "ap-southeast-1", cidr = "10.3.0.0/16", zones = { a = 1, b = 1, c = 1 } }
    eu = { region = "eu-west-1", cidr = "10.1.0.0/16", zones = { a = 1, b = 1, c = 1 } }
    us = { region = "us-east-1", cidr = "10.2.0.0/16", zones = { a = 1, b = 1, c = 1 } }
  }
}

module "region" {
  source        = "../../modules/region"
  for_each      = module.plan.datacenters
  datacenter    = each.key
  plan          = module.plan
  package       = var.package
  operator_key  = var.operator_key
  allow_destroy = var.allow_destroy
}

module "peering" {
  source    = "../../modules/peering"
  for_each  = module.plan.pairs
  requester = module.region[each.value.requester].network
  accepter  = module.region[each.value.accepter].network
}
