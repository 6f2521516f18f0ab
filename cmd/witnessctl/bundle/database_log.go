package bundle

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
)

// databaseFiles is where the agent's configuration puts a database server's log.
type databaseFiles struct {
	DataDir string `yaml:"data_dir"`
	LogFile string `yaml:"log_file"`
}

// collectDatabaseLogs writes the end of each server's log, unfiltered.
func (m Machine) collectDatabaseLogs(_ context.Context, w io.Writer) error {
	if !m.IncludeDatabaseLog {
		return errors.New("it may quote statements and rows (--include-database-log adds it)")
	}
	config, err := m.readAgentConfig()
	if err != nil {
		return err
	}
	var files []string
	for _, i := range config.Instances {
		if d := cmp.Or(i.Postgres, i.MariaDB); d != nil {
			files = append(files, cmp.Or(d.LogFile, d.DataDir+".log"))
		}
	}
	if len(files) == 0 {
		return errors.New("this host has no PostgreSQL or MariaDB instance")
	}
	for _, file := range files {
		// The spare share is for the headings.
		if failed := copyTail(w, file, int64(maxTextSize/(len(files)+1))); failed != nil {
			err = errors.Join(err, fmt.Errorf("%w; if the server logs elsewhere, attach that file", failed))
		}
	}
	return err
}

// copyTail refuses a symbolic link: the database's user can replace its log with one, and root reads it.
func copyTail(w io.Writer, file string, limit int64) error {
	named, err := os.Lstat(file)
	if err != nil {
		return err
	}
	if !named.Mode().IsRegular() {
		return fmt.Errorf("%s is not a regular file", file)
	}
	f, err := os.Open(file)
	if err != nil {
		return err
	}
	defer f.Close()
	if opened, err := f.Stat(); err != nil || !os.SameFile(named, opened) {
		return fmt.Errorf("%s was replaced while it was opened", file)
	}
	from := max(0, named.Size()-limit)
	if _, err := fmt.Fprintf(w, "==> %s, from byte %d <==\n", file, from); err != nil {
		return err
	}
	_, err = io.Copy(w, io.NewSectionReader(f, from, limit))
	return err
}
