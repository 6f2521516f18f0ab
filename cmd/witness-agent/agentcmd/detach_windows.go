package agentcmd

import (
	"syscall"

	"golang.org/x/sys/windows"
)

// detachedProcess starts a process in its own group and without a console, so that it survives the agent's console.
func detachedProcess() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{CreationFlags: windows.CREATE_NEW_PROCESS_GROUP | windows.DETACHED_PROCESS}
}
