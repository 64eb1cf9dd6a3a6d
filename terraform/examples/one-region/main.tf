# One datacenter with three nodes, each in a zone of its own. Any of them can fail.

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
    eu = { region = "eu-west-1", cidr = "10.1.0.0/16", zones = { a = 1, b = 1, c = 1 } }
  }
}

module "region" {
  source        = "../../modules/region"
  datacenter    = "eu"
  plan          = module.plan
  package       = var.package
  operator_key  = var.operator_key
  allow_destroy = var.allow_destroy
}
