# Every option of terraform-aws-modules/s3-bucket that the product has. `changed` is the second state.

terraform {
  required_providers {
    aws = { source = "hashicorp/aws" }
  }
}

variable "endpoint" {}
variable "changed" { type = bool }

# The provider asks nobody but the endpoint.
provider "aws" {
  s3_use_path_style       = true
  skip_metadata_api_check = true
  endpoints {
    s3        = var.endpoint
    s3control = "http://s3.localhost"
    sts       = var.endpoint
    iam       = var.endpoint
  }
}

data "aws_caller_identity" "me" {}
data "aws_canonical_user_id" "me" {}

locals {
  key = "arn:aws:kms:us-east-1:123456789012:key/pay"
}

module "records" {
  source                = "./s3-bucket"
  bucket                = "records"
  force_destroy         = true
  expected_bucket_owner = data.aws_caller_identity.me.account_id
  tags                  = { team = var.changed ? "finance" : "data" }
  versioning            = { enabled = true, mfa_delete = false }
  request_payer         = "BucketOwner"
  acceleration_status   = "Suspended"

  control_object_ownership = true
  object_ownership         = "BucketOwnerEnforced"

  attach_deny_insecure_transport_policy     = true
  attach_require_latest_tls_policy          = true
  attach_deny_incorrect_encryption_headers  = true
  attach_deny_incorrect_kms_key_sse         = true
  allowed_kms_key_arn                       = local.key
  attach_deny_unencrypted_object_uploads    = true
  attach_deny_ssec_encrypted_object_uploads = true
  attach_policy                             = true
  policy = jsonencode({
    Version = "2012-10-17"
    Statement = [{
      Effect    = "Allow"
      Principal = { AWS = "arn:aws:iam::_AWS_ACCOUNT_ID_:root" }
      Action    = "s3:ListBucket"
      Resource  = "_S3_BUCKET_ARN_"
    }]
  })

  server_side_encryption_configuration = {
    rule = {
      apply_server_side_encryption_by_default = { sse_algorithm = "aws:kms", kms_master_key_id = local.key }
      bucket_key_enabled                      = var.changed
      blocked_encryption_types                = [var.changed ? "SSE-C" : "NONE"]
    }
  }

  transition_default_minimum_object_size = var.changed ? "varies_by_storage_class" : "all_storage_classes_128K"
  lifecycle_rule = [
    {
      id                            = "logs"
      enabled                       = true
      filter                        = { prefix = "logs/", object_size_greater_than = 1000, tags = { kind = "log" } }
      transition                    = [{ days = 30, storage_class = "STANDARD_IA" }, { days = 90, storage_class = "GLACIER" }]
      expiration                    = { days = var.changed ? 400 : 365 }
      noncurrent_version_transition = [{ days = 30, storage_class = "STANDARD_IA" }]
      noncurrent_version_expiration = { days = 300, newer_noncurrent_versions = 3 }
    },
    {
      id                                     = "tidy"
      enabled                                = var.changed
      abort_incomplete_multipart_upload_days = 7
      expiration                             = { expired_object_delete_marker = true }
    },
  ]

  replication_configuration = {
    role = "arn:aws:iam::${data.aws_caller_identity.me.account_id}:role/us"
    rules = [{
      id                        = "photos"
      priority                  = 1
      delete_marker_replication = var.changed
      filter                    = { prefix = "photos/" }
      source_selection_criteria = { sse_kms_encrypted_objects = { enabled = true }, replica_modifications = { status = "Enabled" } }
      destination = {
        bucket             = "arn:aws:s3:::data"
        storage_class      = "STANDARD_IA"
        replica_kms_key_id = local.key
        replication_time   = { status = "Enabled", minutes = 15 }
        metrics            = { status = "Enabled", minutes = 15 }
      }
    }]
  }
}

module "site" {
  source                   = "./s3-bucket"
  bucket_prefix            = "site-"
  control_object_ownership = true
  object_ownership         = "ObjectWriter"
  acl                      = var.changed ? "public-read" : "private"
  block_public_acls        = false
  block_public_policy      = false
  ignore_public_acls       = false
  restrict_public_buckets  = false

  server_side_encryption_configuration = { rule = { apply_server_side_encryption_by_default = { sse_algorithm = "AES256" } } }

  cors_rule = [{ allowed_methods = ["GET"], allowed_origins = ["https://example.com"], allowed_headers = ["*"], max_age_seconds = var.changed ? 60 : 600 }]

  website = {
    index_document = "index.html"
    error_document = var.changed ? "lost.html" : "404.html"
    routing_rules = [
      { condition = { key_prefix_equals = "manual/" }, redirect = { replace_key_prefix_with = "docs/" } },
      {
        condition = { http_error_code_returned_equals = 404 }
        redirect  = { host_name = "example.com", http_redirect_code = 302, protocol = "https", replace_key_with = "lost" }
      },
    ]
  }
}

module "locked" {
  source                    = "./s3-bucket"
  bucket                    = "locked"
  object_lock_enabled       = true
  object_lock_configuration = { rule = { default_retention = { mode = "GOVERNANCE", days = var.changed ? 2 : 1 } } }
  website                   = { redirect_all_requests_to = { host_name = "example.com", protocol = "https" } }
  control_object_ownership  = true
  object_ownership          = "BucketOwnerPreferred"
  owner                     = { id = data.aws_canonical_user_id.me.id }
  grant                     = [{ type = "CanonicalUser", permission = "FULL_CONTROL", id = data.aws_canonical_user_id.me.id }]
}
