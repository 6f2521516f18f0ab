//go:build !windows

package service

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// FindInstalled returns the instance that systemd runs, or else that of Microsoft's package, if it is installed.
func FindInstalled() ([]Installed, error) { return findBelow("/") }

func findBelow(root string) ([]Installed, error) {
	unit, environment := findRunning(root)
	if _, err := os.Stat(filepath.Join(root, "opt/mssql/bin/sqlservr")); unit == "" && errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	text, err := os.ReadFile(filepath.Join(root, "var/opt/mssql/mssql.conf"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read SQL Server's settings (run this as root): %w", err)
	}
	keys := map[string]string{"MSSQL_TCP_PORT": "tcpport", "MSSQL_IP_ADDRESS": "ipaddress"}
	for variable := range strings.SplitSeq(environment, "\x00") {
		if name, value, _ := strings.Cut(variable, "="); keys[name] != "" && value != "" {
			text = fmt.Appendf(text, "\n[network]\n%s=%s", keys[name], value)
		}
	}
	i := parseConf(string(text))
	i.Service = cmp.Or(unit, i.Service)
	return []Installed{i}, nil
}

// findRunning returns the unit and the environment of a server that systemd has started. A container's server has
// another parent, and one that the agent has started is in the agent's unit.
func findRunning(root string) (unit, environment string) {
	childOfInit := regexp.MustCompile(`^\d+ \(sqlservr\) . 1 `)
	service := regexp.MustCompile(`(?m)/([^/\n]+\.service)$`)
	dirs, _ := filepath.Glob(filepath.Join(root, "proc", "[0-9]*"))
	for _, dir := range dirs {
		read := func(name string) string {
			raw, _ := os.ReadFile(filepath.Join(dir, name)) // the process may have exited
			return string(raw)
		}
		if !childOfInit.MatchString(read("stat")) {
			continue
		}
		if found := service.FindStringSubmatch(read("cgroup")); found != nil && found[1] != "witness-agent.service" {
			return found[1], read("environ")
		}
	}
	return "", ""
}
