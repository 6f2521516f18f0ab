package systemd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Server describes a database server whose units are wanted.
type Server struct {
	PID     int // 0 if it is stopped
	DataDir string
	// Packaged is the unit that a package would use for this server, or "". It counts unless systemd describes that unit
	// and Starts rejects it.
	Packaged string
	// Starts, if not nil, reports whether a service would start this server.
	Starts func(Service) bool
}

// Service is a service unit as systemd describes it.
type Service struct {
	Name    string
	Command []string // ExecStart, split at spaces, with variables expanded
	Env     map[string]string

	mainPID int
}

// queryTimeout bounds a query to systemd.
const queryTimeout = 10 * time.Second

// FindDatabaseUnit returns the units that run or would start a server, sorted. With an error it still returns those
// that it knows without systemd.
//
// The server's cgroup alone would prove nothing: a server started from cron, SSH or the agent is in their unit.
// So the server must be the unit's main process.
func FindDatabaseUnit(ctx context.Context, s Server) ([]string, error) {
	services, err := listServices(ctx, s.Packaged)
	names := slices.Concat(s.selectUnits(services), findRecorded(OverrideDir, s.DataDir),
		findRecorded(runtimeDir, s.DataDir))
	slices.Sort(names)
	return slices.Compact(names), err
}

func (s Server) selectUnits(services []Service) []string {
	var names []string
	guess := s.Packaged
	for _, service := range services {
		if (s.PID != 0 && service.mainPID == s.PID) || (s.Starts != nil && s.Starts(service)) {
			names = append(names, service.Name)
		}
		if service.Name == guess && s.Starts != nil {
			guess = ""
		}
	}
	if guess != "" {
		names = append(names, guess)
	}
	return names
}

// RefuseStarts installs or removes [RefuseStart] for all units of a server.
func RefuseStarts(ctx context.Context, s Server, product string, install bool) error {
	names, err := FindDatabaseUnit(ctx, s)
	var overrides []Override
	for _, name := range names {
		o := RefuseStart(name, product)
		o.Text += dataDirComment(s.DataDir)
		overrides = append(overrides, o)
	}
	return errors.Join(err, SetOverrides(ctx, overrides, install))
}

// dataDirComment ties a drop-in to its server. Once the agent has restarted the server, nothing else may show that a
// unit with a start script belongs to it.
func dataDirComment(dataDir string) string { return fmt.Sprintf("# Data directory: %q\n", dataDir) }

// findRecorded returns the units in dir that have a drop-in of the agent for this data directory.
func findRecorded(dir, dataDir string) []string {
	var names []string
	files, _ := filepath.Glob(filepath.Join(dir, "*.service.d", "witness-agent*.conf"))
	for _, file := range files {
		text, _ := os.ReadFile(file) // It may have just been removed.
		for line := range strings.Lines(string(text)) {
			data, isCondition := strings.CutPrefix(line, "ConditionPathExists=")
			if (isCondition && filepath.Dir(data) == dataDir) || line == dataDirComment(dataDir) {
				names = append(names, strings.TrimSuffix(filepath.Base(filepath.Dir(file)), ".d"))
			}
		}
	}
	return names
}

// listServices returns the loaded services, which include all that are enabled or running, and the named one.
func listServices(ctx context.Context, name string) ([]Service, error) {
	if !hasSystemd() {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	args := []string{"show", "--all", "--property=Id,MainPID,ExecStart,Environment,EnvironmentFiles", "*.service"}
	out, err := exec.CommandContext(ctx, "systemctl", append(args, strings.Fields(name)...)...).Output()
	if err != nil {
		return nil, fmt.Errorf("list systemd's services: systemctl show: %w", err)
	}
	return parseServices(string(out)), nil
}

// parseServices reads the output of systemctl show. It omits units without a command, such as masked ones.
func parseServices(text string) []Service {
	var services []Service
	for block := range strings.SplitSeq(text, "\n\n") {
		s := Service{Env: map[string]string{}}
		command := ""
		for line := range strings.SplitSeq(block, "\n") {
			switch key, value, _ := strings.Cut(line, "="); key {
			case "Id":
				s.Name = value
			case "MainPID":
				s.mainPID, _ = strconv.Atoi(value)
			case "ExecStart":
				_, command, _ = strings.Cut(value, "argv[]=")
				command, _, _ = strings.Cut(command, " ; ignore_errors=")
			case "Environment":
				s.setVariables(splitQuoted(value))
			case "EnvironmentFiles":
				file, _, _ := strings.Cut(value, " (ignore_errors=")
				content, _ := os.ReadFile(file) // Most are optional.
				s.setVariables(strings.Split(string(content), "\n"))
			}
		}
		s.Command = s.expandCommand(command)
		if len(s.Command) > 0 {
			services = append(services, s)
		}
	}
	return services
}

func (s Service) setVariables(assignments []string) {
	for _, assignment := range assignments {
		if name, value, ok := strings.Cut(strings.TrimSpace(assignment), "="); ok && !strings.HasPrefix(name, "#") {
			s.Env[strings.Trim(name, `" `)] = strings.Trim(value, `"' `)
		}
	}
}

// expandCommand follows systemd: $NAME is split into words, and ${NAME} is not.
func (s Service) expandCommand(command string) []string {
	var args []string
	for word := range strings.FieldsSeq(command) {
		expanded := os.Expand(word, func(name string) string { return s.Env[name] })
		if strings.Contains(word, "${") {
			args = append(args, expanded)
		} else {
			args = append(args, strings.Fields(expanded)...)
		}
	}
	return args
}

// splitQuoted splits at spaces outside of double quotes.
func splitQuoted(text string) []string { return quotedWord.FindAllString(text, -1) }

var quotedWord = regexp.MustCompile(`"(\\.|[^"\\])*"|\S+`)
