package service

import (
	"fmt"
	"strings"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/warning"
)

// scmService is how Windows' service control manager would start one service.
type scmService struct {
	name      string
	automatic bool // at boot
	triggered bool // by a trigger event
	recovers  bool // by a recovery action
}

// scmInstance is everything on Windows that affects an instance's start. It is not behind a build constraint, so
// that the decision is tested on every system.
type scmInstance struct {
	service    scmService
	dependents []scmService // direct and indirect, without the disabled ones; starting one starts the instance
	// restartKey is SQL Server Agent's registry key if the Agent can run and its restart option is on.
	restartKey string
	clustered  bool
}

// agentServiceName returns the names of the instance and of its SQL Server Agent's service; "" for a service that is
// not named as SQL Server names its own.
func agentServiceName(service string) (instance, agent string) {
	if strings.EqualFold(service, "MSSQLSERVER") {
		return "MSSQLSERVER", "SQLSERVERAGENT"
	}
	if prefix, name, ok := strings.Cut(service, "$"); ok && strings.EqualFold(prefix, "MSSQL") {
		return name, "SQLAgent$" + name
	}
	return "", ""
}

// inCmd ends a remedy: PowerShell would expand the $ in a named instance's service and drop an empty argument.
const inCmd = "; run the command in cmd.exe as an administrator"

func (i scmInstance) warnings() []engine.Warning {
	list := i.service.warnings("")
	for _, d := range i.dependents {
		for _, w := range d.warnings(", and with it " + i.service.name + ", on which it depends") {
			list = append(list, warning.ServiceStartedByOther.Fill(w))
		}
	}
	if i.restartKey != "" {
		list = append(list, warning.SQLAgentRestartsInstance.Fill(engine.Warning{
			Text: fmt.Sprintf("SQL Server Agent restarts %s when it stops unexpectedly, even if the other host has "+
				"taken over", i.service.name),
			Remedy: `turn off "Auto restart SQL Server" and restart SQL Server Agent, which witness-agent then starts ` +
				"with the instance unless it is disabled" + inCmd,
			Command: fmt.Sprintf(`reg add "HKLM\%s" /v RestartSQLServer /t REG_DWORD /d 0 /f`, i.restartKey),
		}))
	}
	if i.clustered {
		list = append(list, warning.ServiceClusterManager.With(
			i.service.name+" is a failover cluster instance, which the Windows cluster restarts after a fence",
			"use a standalone instance"))
	}
	return list
}

func (s scmService) warnings(consequence string) []engine.Warning {
	var list []engine.Warning
	add := func(kind *warning.Kind, text, remedy, command string) {
		list = append(list, kind.Fill(engine.Warning{
			Text:   fmt.Sprintf(text, s.name) + consequence + ", even if the other host has taken over",
			Remedy: remedy + inCmd, Command: fmt.Sprintf(command, s.name),
		}))
	}
	if s.automatic {
		add(warning.ServiceStartsAtBoot, "Windows starts %s at boot", "set its start type to Manual",
			`sc config "%s" start= demand`)
	}
	if s.triggered {
		add(warning.ServiceStartedByOther, "a trigger starts %s", "delete its triggers", `sc triggerinfo "%s" delete`)
	}
	if s.recovers {
		add(warning.ServiceRestartsOnFailure, "Windows restarts %s when it fails", "remove its recovery actions",
			`sc failure "%s" reset= 0 actions= ""`)
	}
	return list
}
