//go:build !linux

package postgrestest

import "syscall"

// as does nothing, because PostgreSQL is supported on Linux only.
func as(string) (*syscall.SysProcAttr, error) { return nil, nil }
