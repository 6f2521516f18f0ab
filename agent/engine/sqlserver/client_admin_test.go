package sqlserver

import (
	"strings"
	"testing"

	mssql "github.com/microsoft/go-mssqldb"

	"github.com/witnessd/witnessd/agent/engine/sqlserver/tsql"
	"github.com/witnessd/witnessd/test/fake/sqlservertest"
)

func TestAdminErrorsHoldNoSecret(t *testing.T) {
	t.Parallel()
	server := startServer(t, sqlservertest.Options{})
	client := NewClient(loginConfig(t, server.Address()), server.Address())
	defer client.Close()
	s := tsql.CreateMasterKey("it's hush")
	s.Text = "MISSPELLED " + s.Text // The fake's error quotes the statement.
	if _, err := client.Admin(t.Context(), s); NumberOf(err) != 102 || strings.Contains(err.Error(), "hush") {
		t.Error(err)
	}
	// SQL Server quotes the literal's value.
	near := mssql.Error{Number: 102, Message: "Incorrect syntax near 'it's hush'."}
	near.All = []mssql.Error{near}
	if err := hideSecrets(near, s.Secrets); strings.Contains(err.Error(), "hush") {
		t.Error(err)
	}
}
