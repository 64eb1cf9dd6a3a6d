variable "package" {
  description = "The Debian package of Atoll: a file on this machine."
  type        = string
  nullable    = false
  validation {
    condition     = endswith(var.package, ".deb")
    error_message = "`package` is a `.deb` file."
  }
}

variable "operator_key" {
  description = "The public SSH keys of everyone who runs the scripts, one per line."
  type        = string
  nullable    = false
  validation {
    condition     = !strcontains(var.operator_key, "PRIVATE KEY")
    error_message = "`operator_key` is the public key, the content of the file that ends in `.pub`."
  }
}

variable "allow_destroy" {
  description = "Lets `destroy` remove disks without a last snapshot. Apply it before you destroy."
  type        = bool
  default     = false
  nullable    = false
  validation {
    condition     = contains([true, false], var.allow_destroy)
    error_message = "`allow_destroy` is true or false."
  }
}
