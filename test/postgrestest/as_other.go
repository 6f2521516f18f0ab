//go:build !linux

package postgrestest

import "syscall"

// runAs does nothing, because PostgreSQL is supported on Linux only.
func runAs(string) (*syscall.SysProcAttr, error) { return nil, nil }
