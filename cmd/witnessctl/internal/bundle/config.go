package bundle

import (
	"errors"
	"fmt"
	"net/url"
	"os"
	"slices"
	"strings"

	"github.com/goccy/go-yaml"

	"github.com/witnessd/witnessd/internal/textfile"
)

// harmlessKeys hold names, paths, addresses and numbers. Listing these, and not the secret ones, also protects the
// value of a misspelled or future key.
const harmlessKeys = `accepted_differences addresses advertise allow allowed_libraries api backup_slots bin_dir ca
	cert certificate clone_rate
	config_file configuration_replica corosync_conf data_dir database databases days dir encrypt endpoints
	engine events exclude fencing fingerprints format group groups health_level host id instances interface interval keep
	keep_diverged key level listen listen_addresses log_file max_connections mirror_reads mirror_sync name node on os_user
	pairs partner password_env patience probe profile program proxy_protocol raft replication_tls replication_user
	return_after revoked run_dir server_name server_spn service socket socket_dir socket_dirs state_dir superuser table
	timeout unit user wait watchdog_device windows_service withhold_answers witness write_lease`

// A shorter value is not searched for in other files, where it would match ordinary words.
const (
	minPasswordLength = 4
	minValueLength    = 8 // for a value that may be no secret at all
)

// maxConfigValues ends the expansion of nested aliases.
const maxConfigValues = 100_000

// configRedactor collects the secrets that it removes from a configuration, or that the configuration refers to.
type configRedactor struct {
	secrets []string
	values  int
}

// redactConfig returns a configuration without its comments and secrets.
func redactConfig(raw []byte) result {
	var doc yaml.MapSlice
	if yaml.UnmarshalWithOptions(raw, &doc, yaml.UseOrderedMap()) != nil { // the error would quote the file
		return result{err: errors.New("it is not valid YAML, so its secrets cannot be found")}
	}
	var c configRedactor
	clean := c.redactValue("", "", doc)
	if c.values > maxConfigValues {
		return result{err: errors.New("it has too many values")}
	}
	content, err := yaml.Marshal(clean)
	return result{content: content, secrets: c.secrets, err: err}
}

// redactValue returns a copy, because YAML aliases share their values.
func (c *configRedactor) redactValue(section, key string, value any) any {
	if c.values++; c.values > maxConfigValues {
		return nil
	}
	switch v := value.(type) {
	case nil, bool:
		return v
	case yaml.MapSlice:
		v = slices.Clone(v)
		for i := range v {
			v[i].Value = c.redactValue(key, fmt.Sprint(v[i].Key), v[i].Value)
		}
		return v
	case []any:
		v = slices.Clone(v)
		for i := range v {
			v[i] = c.redactValue(section, key, v[i])
		}
		return v
	}
	text := fmt.Sprint(value)
	switch {
	case text == "", section == "place", section == "settings" && !isSecretSetting(key):
		return value
	case section == "settings", section == "environment":
	case strings.HasSuffix(key, "password_file"), key == "secret_file", key == "replication_passfile":
		c.addSecretFile(text)
		return value
	case slices.Contains(strings.Fields(harmlessKeys), key):
		if key == "password_env" {
			c.addSecret(os.Getenv(text), minPasswordLength)
		}
		return value
	}
	c.addSecret(text, minValueLength)
	if u, err := url.Parse(text); err == nil && u.Host != "" {
		c.addSecret(u.RequestURI(), minValueLength)
	}
	return redacted
}

func (c *configRedactor) addSecret(text string, minLength int) {
	if text = strings.TrimSpace(text); len(text) >= minLength {
		c.secrets = append(c.secrets, text)
	}
}

// addSecretFile reads a file with one secret on each line, or a PostgreSQL password file. If the file is unreadable,
// only the patterns protect its secrets.
func (c *configRedactor) addSecretFile(path string) {
	raw, _ := textfile.Read(path)
	for line := range strings.Lines(string(raw)) {
		c.addSecret(line, minPasswordLength)
		if fields := strings.SplitN(line, ":", 5); len(fields) == 5 {
			c.addSecret(strings.NewReplacer(`\:`, ":", `\\`, `\`).Replace(fields[4]), minPasswordLength)
		}
	}
}
