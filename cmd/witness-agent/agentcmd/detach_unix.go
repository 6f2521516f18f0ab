//go:build unix

package agentcmd

import "syscall"

// detachedProcess starts a process in its own session.
func detachedProcess() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setsid: true} }
