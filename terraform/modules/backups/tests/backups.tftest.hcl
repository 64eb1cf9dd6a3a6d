# With a mock provider. The runs only plan, because `prevent_destroy` would fail the cleanup after an apply.

mock_provider "aws" {
  mock_data "aws_partition" {
    defaults = { partition = "aws" }
  }
  mock_data "aws_region" {
    defaults = { region = "eu-west-1" }
  }
}

variables {
  bucket = "shop"
}

run "bucket" {
  command = plan
  assert {
    condition = alltrue([
      for setting in ["block_public_acls", "block_public_policy", "ignore_public_acls", "restrict_public_buckets"] :
      aws_s3_bucket_public_access_block.backups[setting]
    ])
    error_message = "the bucket can be made public"
  }
  assert {
    condition = jsondecode(aws_s3_bucket_policy.backups.policy).Statement == [{
      Effect    = "Deny", Principal = "*", Action = "s3:*", Resource = ["arn:aws:s3:::shop", "arn:aws:s3:::shop/*"]
      Condition = { Bool = { "aws:SecureTransport" = "false" } }
    }]
    error_message = "the bucket policy must deny requests without TLS, and grant nothing"
  }
  assert {
    condition     = one(one(aws_s3_bucket_server_side_encryption_configuration.backups.rule).apply_server_side_encryption_by_default).sse_algorithm == "AES256"
    error_message = "the bucket is not encrypted"
  }
  assert {
    condition     = one(aws_s3_bucket_versioning.backups.versioning_configuration).status == "Enabled" && !aws_s3_bucket.backups.force_destroy
    error_message = "backups are not protected against deletion"
  }
  assert {
    condition     = one(one(aws_s3_bucket_lifecycle_configuration.backups.rule).noncurrent_version_expiration).noncurrent_days == 30
    error_message = "old versions do not expire after 30 days"
  }
}

run "role" {
  command = plan
  assert {
    condition = jsondecode(aws_iam_role_policy.backups.policy).Statement == [
      { Effect = "Allow", Action = "s3:ListBucket", Resource = "arn:aws:s3:::shop" },
      { Effect = "Allow", Action = ["s3:GetObject", "s3:PutObject", "s3:DeleteObject"], Resource = "arn:aws:s3:::shop/atoll/*" },
    ]
    error_message = "the role must have exactly the permissions that backups need"
  }
  assert {
    condition     = output.repository == "s3://shop/atoll"
    error_message = "the repository is outside the role's prefix"
  }
}

run "location" {
  command = plan
  variables {
    datacenters = { eu = "eu-west-1", us = "us-east-1" }
  }
  assert {
    condition     = output.location == "eu"
    error_message = "the location is not the datacenter in the bucket's region"
  }
}

run "no_datacenters" {
  command = plan
  assert {
    condition     = output.location == null
    error_message = "a location was guessed"
  }
}

run "bucket_elsewhere" {
  command = plan
  variables {
    datacenters = { us = "us-east-1" }
  }
  assert {
    condition     = output.location == null
    error_message = "a datacenter in another region is the location"
  }
}

run "ambiguous_location" {
  command = plan
  variables {
    datacenters = { eu = "eu-west-1", ie = "eu-west-1" }
  }
  assert {
    condition     = output.location == null
    error_message = "one of two datacenters was guessed"
  }
}

run "refused" {
  command = plan
  variables {
    bucket          = "s3://shop"
    datacenters     = { eu = "Ireland" }
    noncurrent_days = 0
  }
  expect_failures = [var.bucket, var.datacenters, var.noncurrent_days]
}
