package service

import (
	"bytes"
	"cmp"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/sys/proc"
)

// pacemakerConfig is Pacemaker's copy of the cluster's configuration on each node.
const pacemakerConfig = "/var/lib/pacemaker/cib/cib.xml"

func (l *linux) checkUpdates(ctx context.Context) []engine.Warning {
	p, _ := l.Look(ctx) // the engine's poll reports a failure
	if !p.Running {
		return nil
	}
	return listUpdateWarnings(p.PID)
}

func listUpdateWarnings(pid int) []engine.Warning {
	list, err := process.UpdateWarnings(pid, "restart SQL Server's service while this host is the mirror")
	if err != nil {
		return []engine.Warning{warning.UpdatesUnknown.With(
			"it is not known whether an update needs a restart: "+err.Error(), "run the agent as root")}
	}
	return list
}

// dependency is a setting by which one unit starts another, and the property that lists it on the started unit.
type dependency struct{ property, setting string }

func startDependencies() []dependency {
	return []dependency{
		{"WantedBy", "Wants="},
		{"RequiredBy", "Requires="},
		{"BoundBy", "BindsTo="},
		{"UpheldBy", "Upholds="},
		{"OnFailureOf", "OnFailure="},
		{"OnSuccessOf", "OnSuccess="},
		{"TriggeredBy", "a socket, timer or path unit"},
	}
}

func startProperties() []string {
	list := []string{"Id", "LoadState", "ActiveState", "UnitFileState", "Restart", "RestartForceExitStatus"}
	for _, d := range startDependencies() {
		list = append(list, d.property)
	}
	return list
}

// unitReader returns a unit's startProperties.
type unitReader func(name string) (map[string]string, error)

func isEnabled(unit map[string]string) bool {
	return strings.HasPrefix(unit["UnitFileState"], "enabled")
}

func activeOrEnabled(unit map[string]string) bool {
	return isEnabled(unit) || (unit["ActiveState"] != "inactive" && unit["ActiveState"] != "failed")
}

// unitWarnings lists the ways in which systemd would start a unit by itself.
func unitWarnings(name string, read unitReader) ([]engine.Warning, error) {
	unit, err := read(name)
	if err != nil {
		return nil, err
	}
	name = cmp.Or(unit["Id"], name)
	list := ownSettingWarnings(name, unit)
	var errs []error
	if state := unit["LoadState"]; state != "loaded" {
		errs = append(errs, fmt.Errorf("systemd has not loaded %s (LoadState=%s)", name, state))
	}
	seen := map[string]bool{}
	for _, d := range startDependencies() {
		for other := range strings.FieldsSeq(unit[d.property]) {
			// Enabling a unit makes a target want it, which has its own warning.
			if seen[other] || (isEnabled(unit) && strings.HasSuffix(other, ".target")) {
				continue
			}
			seen[other] = true
			chain, err := startChain(other, read, map[string]bool{name: true})
			errs = append(errs, err)
			if len(chain) > 0 {
				list = append(list, otherUnitWarning(name, d, chain))
			}
		}
	}
	return list, errors.Join(errs...)
}

func ownSettingWarnings(name string, unit map[string]string) []engine.Warning {
	var list []engine.Warning
	setting := ""
	if r := unit["Restart"]; r != "no" && r != "" {
		setting = "Restart=" + r
	} else if r := unit["RestartForceExitStatus"]; r != "" {
		setting = "RestartForceExitStatus=" + r
	}
	if setting != "" {
		dir := "/etc/systemd/system/" + name + ".d"
		list = append(list, warning.ServiceRestartsOnFailure.Fill(engine.Warning{
			Text:   fmt.Sprintf("systemd restarts %s (%s), even if the other host has taken over", name, setting),
			Remedy: "turn that off with a drop-in; the agent restarts the instance when that is safe",
			Command: fmt.Sprintf(`mkdir -p %s && printf '[Service]\nRestart=no\nRestartForceExitStatus=\n' >%s && `+
				"systemctl daemon-reload", proc.ShellQuote(dir), proc.ShellQuote(dir+"/zz-witness-agent.conf")),
		}))
	}
	if isEnabled(unit) {
		command := "systemctl disable "
		if unit["UnitFileState"] == "enabled-runtime" {
			command += "--runtime "
		}
		list = append(list, warning.ServiceStartsAtBoot.Fill(engine.Warning{
			Text:    fmt.Sprintf("systemd starts %s at boot, even if the other host has taken over", name),
			Remedy:  "disable the unit; the agent starts the instance when that is safe",
			Command: command + proc.ShellQuote(name),
		}))
	}
	return list
}

// startChain returns the unit, followed by the units that would start it, if it runs or would be started; otherwise
// nothing. Targets end the search, because they are not the ones to turn off.
func startChain(name string, read unitReader, visited map[string]bool) ([]string, error) {
	if visited[name] {
		return nil, nil
	}
	visited[name] = true
	unit, err := read(name)
	if err != nil || unit["LoadState"] == "masked" {
		return nil, err
	}
	if strings.HasSuffix(name, ".target") && activeOrEnabled(unit) {
		return []string{name}, nil
	}
	chain := []string{name}
	for _, d := range startDependencies() {
		for other := range strings.FieldsSeq(unit[d.property]) {
			more, err := startChain(other, read, visited)
			if err != nil {
				return chain, err
			}
			chain = append(chain, more...)
		}
	}
	if len(chain) == 1 && !activeOrEnabled(unit) {
		return nil, nil
	}
	return chain, nil
}

func otherUnitWarning(name string, d dependency, chain []string) engine.Warning {
	other := chain[0]
	w := warning.ServiceStartedByOther.Fill(engine.Warning{
		Text:    fmt.Sprintf("%s starts %s (%s), even if the other host has taken over", other, name, d.setting),
		Remedy:  fmt.Sprintf("remove that dependency from %s, its drop-ins and its .wants directory; After= may stay", other),
		Command: "systemctl edit --full " + proc.ShellQuote(other),
	})
	isTarget := func(unit string) bool { return strings.HasSuffix(unit, ".target") }
	if !isTarget(other) && !slices.Contains(chain, "witness-agent.service") {
		w.Remedy = fmt.Sprintf("remove that dependency from %s (After= may stay), or turn it off", other)
		w.Command = "systemctl disable --now"
		for _, unit := range slices.DeleteFunc(slices.Clone(chain), isTarget) {
			w.Command += " " + proc.ShellQuote(unit)
		}
	}
	return w
}

// pacemakerWarnings lists the Pacemaker resources that manage SQL Server or its unit.
func pacemakerWarnings(ctx context.Context, path, unit string) ([]engine.Warning, error) {
	raw, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	// The file stays when Pacemaker is turned off or removed.
	if state, err := showUnit(ctx, "pacemaker.service", "ActiveState", "UnitFileState"); err == nil &&
		!activeOrEnabled(state) {
		return nil, nil
	}
	var ids []string
	if err == nil {
		ids, err = pacemakerResources(raw, unit)
	}
	if err != nil {
		return nil, fmt.Errorf("read Pacemaker's configuration: %w", err)
	}
	var list []engine.Warning
	for _, id := range ids {
		list = append(list, warning.ServiceClusterManager.Fill(engine.Warning{
			Text: fmt.Sprintf("Pacemaker manages SQL Server too (resource %s), and can start or promote a fenced instance", id),
			Remedy: "remove the resource in a maintenance window, because Pacemaker stops it first " +
				"(on SUSE: crm configure delete)",
			Command: "pcs resource delete " + proc.ShellQuote(id),
		}))
	}
	return list, nil
}

// pacemakerResources returns the IDs of the resources that use Microsoft's resource agents or the unit.
func pacemakerResources(config []byte, unit string) ([]string, error) {
	var ids []string
	for decoder := xml.NewDecoder(bytes.NewReader(config)); ; {
		token, err := decoder.Token()
		if errors.Is(err, io.EOF) {
			return ids, nil
		}
		if err != nil {
			return nil, err
		}
		element, ok := token.(xml.StartElement)
		if !ok || (element.Name.Local != "primitive" && element.Name.Local != "template") {
			continue
		}
		attributes := map[string]string{}
		for _, a := range element.Attr {
			attributes[a.Name.Local] = a.Value
		}
		if attributes["provider"] == "mssql" ||
			strings.TrimSuffix(attributes["type"], ".service") == strings.TrimSuffix(unit, ".service") {
			ids = append(ids, attributes["id"])
		}
	}
}
