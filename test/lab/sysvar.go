package lab

import (
	"context"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// This file reads a server's own list of settings, for the suites that try values which nobody has picked.

// ServerSetting is one row of pg_settings or information_schema.system_variables.
type ServerSetting struct {
	Name, Current string
	// Choices are the values of a boolean or an enum. The default is among them, because the agent may have changed it.
	Choices []string
	// Min and Max are set for a number.
	Min, Max string
	// Live is true if a running server can change it, and InFile if a configuration file can.
	Live, InFile bool
	// Excluded is why the server's list offers no values to try; empty if it does.
	Excluded string
}

// Reasons for exclusions that follow from the server's list itself.
const (
	ExcludedText     = "free text: the catalog lists no values"
	excludedConstant = "cannot be set for a server"
)

// exclusions holds the reasons for skipping settings that have values.
var exclusions = map[string]string{
	"jit_profiling_support": "writes files to the home directory of the database's user, outside the test",
	"pre_auth_delay":        "a debugging aid that stalls every new connection, which cannot be told from a hung server",
}

// SettingsQuery runs a statement as the server's administrator.
type SettingsQuery func(ctx context.Context, sql string) ([][]string, error)

// ReadServerSettings returns the settings of a server of the engine postgres or mariadb, sorted by name.
func ReadServerSettings(ctx context.Context, engine string, query SettingsQuery) ([]ServerSetting, error) {
	sql, parse := postgresSQL, parsePostgres
	if engine == "mariadb" {
		sql, parse = mariadbSQL, parseMariaDB
	}
	rows, err := query(ctx, sql)
	var all []ServerSetting
	for _, row := range rows {
		s := parse(row)
		if reason, found := exclusions[s.Name]; found {
			s.Excluded = reason
		}
		all = append(all, s)
	}
	return all, err
}

const postgresSQL = `SELECT lower(name), vartype, context, min_val, max_val, reset_val,
	array_to_string(enumvals, ',') FROM pg_settings ORDER BY 1`

func parsePostgres(row []string) ServerSetting {
	s := ServerSetting{Name: row[0], Current: row[5], InFile: row[2] != "internal"}
	s.Live = s.InFile && row[2] != "postmaster"
	switch kind := row[1]; {
	case !s.InFile:
		s.Excluded = excludedConstant
	case kind == "string":
		s.Excluded = ExcludedText
	case kind == "bool":
		s.Choices = []string{"on", "off"}
	case kind == "enum":
		s.Choices = strings.Split(row[6], ",")
	default:
		s.Min, s.Max = row[3], row[4]
	}
	return s
}

const mariadbSQL = `SELECT LOWER(variable_name), variable_type, IFNULL(global_value, ''),
	IFNULL(numeric_min_value, ''), IFNULL(numeric_max_value, ''), IFNULL(enum_value_list, ''),
	variable_scope <> 'SESSION ONLY' AND read_only = 'NO',
	variable_scope <> 'SESSION ONLY' AND command_line_argument IS NOT NULL
	FROM information_schema.system_variables ORDER BY 1`

func parseMariaDB(row []string) ServerSetting {
	s := ServerSetting{Name: row[0], Current: row[2], Live: row[6] == "1", InFile: row[7] == "1"}
	switch kind, members := row[1], strings.Split(row[5], ","); {
	case !s.Live && !s.InFile:
		s.Excluded = excludedConstant
	case row[4] != "":
		s.Min, s.Max = row[3], row[4]
	case kind == "BOOLEAN":
		s.Choices = []string{"ON", "OFF"}
	case row[5] == "":
		s.Excluded = ExcludedText
	case kind == "SET":
		s.Choices = append([]string{"", row[5]}, members...)
	case kind == "FLAGSET":
		flags := slices.DeleteFunc(members, func(flag string) bool { return flag == "default" })
		s.Choices = []string{strings.Join(flags, "=on,") + "=on", strings.Join(flags, "=off,") + "=off"}
	default:
		s.Choices = members
	}
	return s
}

var plainNumber = regexp.MustCompile(`^-?[0-9.]+$`)

// SettingLiteral returns a value as SQL.
func SettingLiteral(value string) string {
	if plainNumber.MatchString(value) {
		return value
	}
	return "'" + strings.ReplaceAll(value, "'", "''") + "'"
}

func parseNumber(text string) float64 {
	n, _ := strconv.ParseFloat(text, 64) // The server has printed it; out of range is an infinity.
	return n
}

func formatNumber(n float64) string { return strconv.FormatFloat(n, 'f', -1, 64) }
