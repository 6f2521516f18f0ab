// Package postmaster inspects a server's processes, postmaster.pid and server log without connecting to it.
package postmaster
