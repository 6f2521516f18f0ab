package view

import "github.com/witnessd/witnessd/internal/agentfile"

// ServiceAction is what an operator does with a node or an agent.
type ServiceAction string

// The actions.
const (
	StartService   ServiceAction = "start"
	RestartService ServiceAction = "restart"
	ReadServiceLog ServiceAction = "logs"
)

// ServiceStep returns a step that acts on the systemd unit of a program, or on its container. If this program runs
// in a container, the other nodes and hosts are assumed to do so too.
func ServiceStep(text, host, unit string, action ServiceAction) NextStep {
	switch {
	case agentfile.IsInContainer(): // The container's name is not known.
		return NextStep{Text: text + " (docker compose " + string(action) + " SERVICE, where SERVICE runs " + host + ")"}
	case action == ReadServiceLog:
		return NextStep{Text: text, Command: "sudo journalctl -u " + unit + " -n 50", Host: host}
	}
	return NextStep{Text: text, Command: "sudo systemctl " + string(action) + " " + unit, Host: host}
}

// AsRoot returns a command line that runs a command as root on Linux.
func AsRoot(command string) string {
	if agentfile.IsInContainer() {
		return command
	}
	return "sudo " + command
}
