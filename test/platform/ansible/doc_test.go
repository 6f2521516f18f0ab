// Package ansible runs the Ansible role on this machine, with a real witness and real agents behind witnessctl. Each
// target is a mount namespace with its own /etc. It needs root, ansible-core and the build tag long. Packages, systemd
// and witness-agent setup are replaced by scripts that record their calls.
package ansible
