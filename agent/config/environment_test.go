package config_test

import (
	"strings"
	"testing"

	"github.com/witnessd/witnessd/agent/config"
)

func TestPrintHidesEnvironment(t *testing.T) {
	c := config.Default()
	c.Instances = []config.Instance{{Name: "a", Engine: config.EnginePostgres}, {Name: "b", Engine: config.EngineMariaDB}}
	c.Instances[0].Postgres.Environment = map[string]string{"ARCHIVE_KEY": "s3cret"}
	c.Instances[1].MariaDB.Environment = c.Instances[0].Postgres.Environment
	text, err := c.Print()
	if err != nil || !strings.Contains(text, "ARCHIVE_KEY") || strings.Contains(text, "s3cret") {
		t.Errorf("printed %s, %v", text, err)
	}
	if c.Instances[0].Postgres.Environment["ARCHIVE_KEY"] != "s3cret" {
		t.Error("printing has changed the configuration")
	}
}
