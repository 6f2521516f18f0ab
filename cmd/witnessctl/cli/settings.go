package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/witnessd/witnessd/internal/cmdline"
	"github.com/witnessd/witnessd/internal/configfile"
)

// Environment variables and file names.
const (
	envEndpoints = "WITNESS_ENDPOINTS"
	envConfig    = "WITNESSCTL_CONFIG"
	envTLS       = "WITNESS_TLS"
	configName   = "witnessctl.yaml"
	tlsName      = "witnessctl" // the certificate directory next to the configuration file
)

// Defaults.
const (
	// defaultTimeout is long enough for four nodes to wait for an election and then report that there is no leader.
	defaultTimeout = 10 * time.Second
	// defaultEndpoint is the API of a node on this machine.
	defaultEndpoint = "localhost:7401"
)

// Output formats.
const (
	outputTable = "table"
	outputJSON  = "json"
	outputYAML  = "yaml"
)

// Settings is the effective configuration. Flags override the environment, which overrides the file.
type Settings struct {
	Endpoints []string      `yaml:"endpoints"`
	Timeout   time.Duration `yaml:"timeout"`
	Output    string        `yaml:"output"`
	Color     bool          `yaml:"color"`
	// TLS is a directory with tls.crt, tls.key and ca.crt.
	TLS string `yaml:"tls"`
}

// globalFlags holds the flags of every command.
type globalFlags struct {
	endpoints []string
	config    string
	timeout   time.Duration
	output    string
	json      bool
	noColor   bool
	by        string
	tls       string
	insecure  bool
}

func (g *globalFlags) defineFlags(flags *pflag.FlagSet) {
	flags.StringSliceVarP(&g.endpoints, "endpoint", "e", nil,
		"API address of a node, as `host:port`; repeatable or comma-separated (env "+envEndpoints+
			"; default "+defaultEndpoint+")")
	flags.StringVar(&g.config, "config", "", "configuration `file` (env "+envConfig+
		"; default ~/.config/"+configName+")")
	flags.DurationVar(&g.timeout, "timeout", 0, "timeout of each request, "+
		"including retries (default "+defaultTimeout.String()+")")
	flags.StringVarP(&g.output, "output", "o", "", "output `format`: table, json or yaml (default table)")
	flags.BoolVar(&g.json, "json", false, "print JSON, like -o json")
	flags.BoolVar(&g.noColor, "no-color", false, "disable colors (env NO_COLOR)")
	flags.StringVar(&g.tls, "tls", "", "`directory` with your tls.crt, tls.key and ca.crt (env "+envTLS+
		"; default ~/.config/"+tlsName+")")
	flags.BoolVar(&g.insecure, "insecure", false, "connect without TLS, to a witness started with --insecure (for "+
		"tests only)")
	flags.StringVar(&g.by, "by", "", "`name` to record in the history, in addition to the certificate's user "+
		"(default user@host)")
}

// loadSettings merges file, environment and flags, and caches the result.
func (r *runner) loadSettings() (*Settings, error) {
	if r.settings != nil {
		return r.settings, nil
	}
	s := &Settings{Timeout: defaultTimeout, Output: outputTable, Color: true}
	if err := r.loadFile(s); err != nil {
		return nil, err
	}
	if list := strings.TrimSpace(r.getenv(envEndpoints)); list != "" {
		s.Endpoints = strings.Split(list, ",")
	}
	if len(r.globals.endpoints) > 0 {
		s.Endpoints = r.globals.endpoints
	}
	for i, e := range s.Endpoints {
		s.Endpoints[i] = strings.TrimSpace(e)
	}
	s.Endpoints = slices.DeleteFunc(s.Endpoints, func(e string) bool { return e == "" })
	if len(s.Endpoints) == 0 {
		s.Endpoints = []string{defaultEndpoint}
	}
	s.TLS = cmp.Or(r.globals.tls, r.getenv(envTLS), s.TLS)
	if dir := r.configDir(); s.TLS == "" && dir != "" {
		s.TLS = filepath.Join(dir, tlsName)
	}
	r.globals.by = cmp.Or(r.globals.by, r.by)
	s.Timeout = cmp.Or(r.globals.timeout, s.Timeout)
	s.Output = cmp.Or(r.globals.output, s.Output)
	if r.globals.noColor || r.getenv("NO_COLOR") != "" || r.getenv("TERM") == "dumb" {
		s.Color = false
	}
	s.Output = configfile.MatchWord(s.Output, outputTable, outputJSON, outputYAML)
	if r.globals.json {
		if r.globals.output != "" && s.Output != outputJSON {
			return nil, cmdline.UsageErrorf("--json conflicts with --output %s", r.globals.output)
		}
		s.Output = outputJSON
	}
	if !slices.Contains([]string{outputTable, outputJSON, outputYAML}, s.Output) {
		return nil, cmdline.UsageErrorf("output %q is not table, json or yaml", s.Output)
	}
	if s.Timeout <= 0 {
		return nil, cmdline.UsageErrorf("timeout %v must be positive", s.Timeout)
	}
	r.settings = s
	return s, nil
}

// configDir returns the user's configuration directory, or "" if there is none.
func (r *runner) configDir() string {
	if dir := r.getenv("XDG_CONFIG_HOME"); dir != "" || r.home == "" {
		return dir
	}
	return filepath.Join(r.home, ".config")
}

// loadFile reads the configuration file and rejects unknown keys.
func (r *runner) loadFile(s *Settings) error {
	path := cmp.Or(r.globals.config, r.getenv(envConfig))
	asked := path != ""
	if !asked {
		dir := r.configDir()
		if dir == "" {
			return nil
		}
		path = filepath.Join(dir, configName)
	}
	raw, err := configfile.Read(path)
	switch {
	case errors.Is(err, fs.ErrNotExist) && !asked:
		return nil
	case err != nil:
		return &cmdline.UsageError{Text: fmt.Sprintf("read configuration: %v", err),
			Remedy: "name an existing file with --config or " + envConfig}
	}
	read := *s
	err = configfile.DecodeYAML(raw, &read)
	switch {
	case errors.Is(err, io.EOF): // nothing but comments
	case err == nil:
		*s = read
	default:
		return &cmdline.UsageError{Text: fmt.Sprintf("configuration %s: %v", path, err),
			Remedy: "valid keys are endpoints, tls, timeout, output and color: see docs/witnessctl.md"}
	}
	return nil
}
