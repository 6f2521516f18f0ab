// Package drift finds differences between two hosts: in settings and installed files by package hostdiff, and in
// pg_hba.conf, locales and TLS by their effect on clients. It also copies the primary's pg_hba.conf rules to a new
// mirror.
package drift
