// Package ansible runs the Ansible role's inspection and node installation on this machine. Each target is a mount
// namespace with its own /etc. It needs root, ansible-core and the build tag long. Packages, services and databases are
// not covered.
package ansible
