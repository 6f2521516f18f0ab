//go:build linux

package instance

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/mariadb/conf"
	"github.com/witnessd/witnessd/internal/agentfile"
)

// savedArgument is an option from an adopted server's command line, such as one from its unit's MYSQLD_OPTS.
type savedArgument struct {
	Name string `json:"name"`
	Text string `json:"text"`
	// InFiles is the value that the option files had. Once the administrator changes that, the files apply.
	InFiles string `json:"in_files"`
}

// CommandLine returns the program and arguments of a process.
func CommandLine(pid int) ([]string, error) {
	text, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/cmdline")
	return strings.Split(strings.TrimSuffix(string(text), "\x00"), "\x00"), err
}

// SaveArguments records the command line of a server that is being adopted, unless an agent has started it.
func (in *Instance) SaveArguments(ctx context.Context, pid int) error {
	args, errArgs := CommandLine(pid)
	set, err := in.ReadOptions(ctx)
	if err = errors.Join(err, errArgs); err != nil ||
		!slices.ContainsFunc(conf.FixedSettings(), func(s conf.Setting) bool { return !slices.Contains(args, s.Arg()) }) {
		return err
	}
	saved := []savedArgument{}
	for _, text := range conf.LongOptions(args) {
		for name := range conf.ParseOptions(text) {
			if conf.IsLasting(name) {
				saved = append(saved, savedArgument{Name: name, Text: text, InFiles: set[name]})
			}
		}
	}
	in.arguments.Store(&saved)
	text, _ := json.MarshalIndent(saved, "", "  ") // Strings can always be encoded.
	dir, err := dbuser.Open(filepath.Dir(in.argumentsFile()), dbuser.User{UID: os.Geteuid(), GID: os.Getegid()})
	if err != nil {
		return err
	}
	defer dir.Close()
	return dir.Ensure(filepath.Base(in.argumentsFile()), append(text, '\n'))
}

func (in *Instance) argumentsFile() string { return in.StateFile(agentfile.Arguments) }

// loadArguments reads the saved command line once, so that a later start does not depend on the state disk.
func (in *Instance) loadArguments() error {
	var saved []savedArgument
	text, err := os.ReadFile(in.argumentsFile())
	if err == nil {
		err = json.Unmarshal(text, &saved)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("read the server's saved command line from %s: %w", in.argumentsFile(), err)
	}
	in.arguments.Store(&saved)
	return nil
}

// CheckArguments fails if the saved command line has not been readable since the agent's start.
func (in *Instance) CheckArguments() error {
	if in.arguments.Load() != nil {
		return nil
	}
	return in.loadArguments()
}

// ExtraArgs returns the administrator's options that override the option files, whose settings are in files.
func (in *Instance) ExtraArgs(files map[string]string) (args []string) {
	if saved := in.arguments.Load(); saved != nil {
		for _, a := range *saved {
			if now := files[a.Name]; now == a.InFiles ||
				slices.Contains(conf.DefaultSettings(), conf.Setting{Name: a.Name, Value: now}) {
				args = append(args, a.Text)
			}
		}
	}
	for name, value := range in.cfg.Settings {
		args = append(args, conf.Setting{Name: conf.CanonicalName(name), Value: value}.Arg())
	}
	return args
}

// LayoutFor returns the layout with which the agent starts the server. files has the settings of the option files.
func (in *Instance) LayoutFor(files map[string]string) Layout {
	options := map[string]string{}
	maps.Copy(options, files)
	maps.Copy(options, conf.ParseArguments(in.ExtraArgs(files)))
	return Layout{DataDir: in.cfg.DataDir, User: in.user, Options: options}
}

// ReadLayout is LayoutFor with the present option files.
func (in *Instance) ReadLayout(ctx context.Context) (Layout, error) {
	files, err := in.ReadOptions(ctx)
	return in.LayoutFor(files), err
}

// KnownLayout returns the layout from the last readable option files. Broken files must not make the data look absent.
func (in *Instance) KnownLayout() (l Layout, known bool) {
	const readTimeout = 5 * time.Second
	//nolint:forbidigo // The callers only examine files, and have no context.
	ctx, cancel := context.WithTimeout(context.Background(), readTimeout)
	defer cancel()
	_, _ = in.printOptions(ctx)
	if text := in.options.lastValid.Load(); text != nil {
		return in.LayoutFor(conf.ParseOptions(*text)), true
	}
	return in.LayoutFor(nil), false
}
