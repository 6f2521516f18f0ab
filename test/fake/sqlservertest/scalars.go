package sqlservertest

import (
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/witnessd/witnessd/test/fake/sqlservertest/model"
	"github.com/witnessd/witnessd/test/fake/sqlservertest/tds"
)

// This file implements the expressions that need no table: server properties and metadata functions.

// fakeVersion is @@VERSION. It must never pass for a real server's: transcripts are told apart by it.
const fakeVersion = "Fake of Microsoft SQL Server, for tests"

var (
	castProperty = regexp.MustCompile(`^CAST\(SERVERPROPERTY\((` + text + `)\) AS (int|nvarchar\(\d+\))\)$`)
	certEncoded  = regexp.MustCompile(`^CONVERT\(nvarchar\(max\), CERTENCODED\(CERT_ID\((` + text + `)\)\), 1\)$`)
	hasPerms     = regexp.MustCompile(`^HAS_PERMS_BY_NAME\(NULL, NULL, (` + text + `)\)$`)
)

// evalScalar evaluates an expression; nil is NULL.
func (s *session) evalScalar(expression string) (tds.Kind, any, error) {
	switch expression {
	case "1":
		return tds.Int, int64(1), nil
	case "@@SERVERNAME":
		return tds.Text, s.model().Name(), nil
	case "@@VERSION":
		return tds.Text, fakeVersion, nil
	case "CASE WHEN @@VERSION LIKE N'% on Linux%' THEN N'Linux' ELSE N'Windows' END":
		return tds.Text, s.model().Options().Platform, nil
	case "SUSER_SNAME()":
		return tds.Text, s.currentLogin().Name, nil
	case "IS_SRVROLEMEMBER(N'sysadmin')", "IS_SRVROLEMEMBER('sysadmin')":
		return tds.Int, asInt(s.currentLogin().Sysadmin), nil
	}
	if m := castProperty.FindStringSubmatch(expression); m != nil {
		kind := tds.Text
		if m[2] == "int" {
			kind = tds.Int
		}
		return kind, serverProperty(s.model().Options(), stripQuotes(m[1])), nil
	}
	if m := certEncoded.FindStringSubmatch(expression); m != nil {
		if c := s.masterState().Certificate(stripQuotes(m[1])); c != nil {
			return tds.Text, c.Encoded, nil
		}
		return tds.Text, nil, nil
	}
	if m := hasPerms.FindStringSubmatch(expression); m != nil {
		return tds.Int, asInt(s.currentLogin().Has(stripQuotes(m[1]))), nil
	}
	return 0, nil, sqlError(errorColumn, 16, "Invalid column name '%s'.", expression)
}

func asInt(b bool) int64 {
	if b {
		return 1
	}
	return 0
}

// serverProperty implements SERVERPROPERTY, which is NULL for a name that it does not know.
func serverProperty(o model.Options, property string) any {
	switch property {
	case "Edition":
		return o.Edition + " Edition (64-bit)"
	case "EngineEdition":
		return map[string]int64{"Standard": 2, "Web": 2, "Enterprise": 3, "Developer": 3, "Express": 4}[o.Edition]
	case "ProductVersion":
		return o.Version
	case "IsHadrEnabled":
		return asInt(!o.NoHADR)
	case "IsIntegratedSecurityOnly":
		return int64(0)
	case "InstanceDefaultDataPath", "InstanceDefaultLogPath":
		return dataPath(o)
	}
	return nil
}

func majorVersion(o model.Options) int {
	major, _, _ := strings.Cut(o.Version, ".")
	n, err := strconv.Atoi(major)
	if err != nil {
		return 0
	}
	return n
}

// dataPath returns the data directory of a default installation. The fake keeps nothing there.
func dataPath(o model.Options) string {
	if o.Platform == "Windows" {
		return `C:\Program Files\Microsoft SQL Server\MSSQL` + strconv.Itoa(majorVersion(o)) + `.MSSQLSERVER\MSSQL\DATA\`
	}
	return "/var/opt/mssql/data/"
}

// objectExists reports whether a function such as USER_ID finds the name.
func (s *session) objectExists(function, name string) (bool, error) {
	switch function {
	case "SUSER_ID":
		return s.masterState().Login(name) != nil, nil
	case "CERT_ID":
		return s.masterState().Certificate(name) != nil, nil
	case "DB_ID":
		named := func(d model.Database) bool { return strings.EqualFold(d.Name, name) }
		return slices.ContainsFunc(s.instance.allDatabases(), named), nil
	case "USER_ID":
		if systemDatabase(s.database) {
			return slices.ContainsFunc(s.masterState().Users, model.Named(name)), nil
		}
		return s.model().Property(s.database, userProperty(name)) != "", nil
	case "SCHEMA_ID":
		return s.model().Property(s.database, schemaProperty(name)) != "", nil
	case "OBJECT_ID":
		_, err := s.readTable(name)
		return err == nil, nil
	}
	return false, sqlError(195, 15, "'%s' is not a recognized built-in function name.", function)
}
