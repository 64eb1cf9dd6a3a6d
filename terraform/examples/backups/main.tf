# The backup bucket and role. They have their own state, so destroying a cluster does not affect them.

terraform {
  required_version = ">= 1.7"
  required_providers {
    aws = {
      source  = "hashicorp/aws"
      version = "~> 6.10"
    }
  }
}

provider "aws" {
  region = "eu-west-1"
}

module "backups" {
  source = "../../modules/backups"
  bucket = var.bucket
  # As in `regions` of the cluster's configuration.
  datacenters = { ap = "ap-southeast-1", eu = "eu-west-1", us = "us-east-1" }
}
