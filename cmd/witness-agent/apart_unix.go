//go:build unix

package main

import "syscall"

// apart starts a process in its own session.
func apart() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setsid: true} }
