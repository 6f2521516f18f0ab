package lab

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/witnessd/witnessd/test/postgrestest"
)

// Publisher is a PostgreSQL server beside the pair, on a machine that no fault affects. It ends with the fleet.
type Publisher struct {
	// Conninfo is the connection string for CREATE SUBSCRIPTION.
	Conninfo string

	bin, dir string
}

// StartPublisher creates and starts the server, which accepts connections a moment later.
func (f *Fleet) StartPublisher(ctx context.Context) (*Publisher, error) {
	machine, err := f.NewMachine("publisher")
	if err != nil {
		return nil, err
	}
	bin, err := postgrestest.Binaries()
	if err != nil {
		return nil, err
	}
	p := &Publisher{
		Conninfo: fmt.Sprintf("host=%s user=postgres connect_timeout=2 tcp_user_timeout=3000", machine.Address()),
		bin:      bin, dir: filepath.Join(f.dir, "publisher"),
	}
	err = postgrestest.InitPrimary(ctx, postgrestest.Options{BinDir: bin, DataDir: p.dir, Settings: map[string]string{
		"wal_level": "logical", "listen_addresses": "*", "unix_socket_directories": p.dir, "fsync": "off",
		"shared_buffers": "4MB", "dynamic_shared_memory_type": "mmap",
		"wal_sender_timeout": "3s", // A lost subscriber holds its slot until then.
	}})
	if err != nil {
		return nil, err
	}
	const rules = "local all all trust\nhost all all samenet trust\n"
	if err := os.WriteFile(filepath.Join(p.dir, "pg_hba.conf"), []byte(rules), 0o600); err != nil {
		return nil, err
	}
	user := postgrestest.OSUser()
	server, err := startProcess(program{
		space: machine.space, log: filepath.Join(f.dir, "publisher.log"), path: filepath.Join(bin, "postgres"),
		args: []string{"-D", p.dir}, before: []string{"setpriv", "--reuid", user, "--regid", user, "--init-groups"},
	})
	if err != nil {
		return nil, fmt.Errorf("start the publisher: %w", err)
	}
	f.killOnClose(server)
	return p, nil
}

// Query runs SQL as the superuser, and returns psql's output.
func (p *Publisher) Query(ctx context.Context, sql string) (string, error) {
	cmd := exec.CommandContext(ctx, filepath.Join(p.bin, "psql"), "-XwAtq", "-h", p.dir, "-U", "postgres", "-c", sql)
	out, err := cmd.CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("run SQL on the publisher: %w: %s", err, out)
	}
	return strings.TrimSpace(string(out)), nil
}
