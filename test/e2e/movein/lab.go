package main

import (
	"bytes"
	"cmp"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/witnessd/witnessd/test/lab"
	"github.com/witnessd/witnessd/test/postgrestest"
	"github.com/witnessd/witnessd/test/testenv"
)

//go:embed testdata/commands.sh
var commandsScript string

const (
	pairName = lab.PairName
	// stepTimeout bounds one script or wait, on a busy machine.
	stepTimeout = 2 * time.Minute
)

// moveLab is a witness, the hosts db1, db2 and so on, and an administrator's machine from which scripts reach them by
// ssh.
type moveLab struct {
	*lab.Lab
	hosts []*lab.Host
	admin lab.Machine
	bin   string // PostgreSQL's binaries
	env   []string

	cluster  lab.Patroni
	stopEtcd context.CancelFunc
}

// newLab starts the witness. Nothing runs on the hosts yet. programs is as in [moveLab.Options].
func newLab(ctx context.Context, programs string, members int) (*moveLab, error) {
	spec := lab.Spec{Options: lab.Options{Engine: "postgres", Namespaces: true, Programs: programs}, Unmanaged: true}
	for i := range members {
		spec.Hosts = append(spec.Hosts, lab.HostSpec{Name: fmt.Sprint("db", i+1)})
	}
	f, err := lab.StartLab(ctx, spec)
	if err != nil {
		return nil, err
	}
	l := &moveLab{Lab: f, hosts: f.Pair.AllHosts(), cluster: lab.Patroni{Lab: f}}
	if err := errors.Join(l.addAdmin(cmp.Or(programs, l.path("bin"))), l.prepareHosts()); err != nil {
		return nil, errors.Join(err, l.Finish())
	}
	return l, nil
}

func (l *moveLab) path(names ...string) string {
	return filepath.Join(l.Dir(), filepath.Join(names...))
}

func dataDir(h *lab.Host) string { return filepath.Join(h.Path(lab.DataDir), "data") }

func (l *moveLab) addAdmin(programs string) (err error) {
	if l.bin, err = postgrestest.Binaries(); err != nil {
		return err
	}
	if l.admin, err = l.NewMachine("admin"); err != nil {
		return err
	}
	l.env = []string{
		"PATH=" + l.path("commands") + ":" + l.bin + ":/usr/sbin:/usr/bin:/sbin:/bin", "LC_ALL=C.UTF-8", "HOME=" + l.Dir(),
		"LAB=" + l.Dir(), "PROGRAMS=" + programs, "ENDPOINTS=" + strings.Join(l.Endpoints(), ","),
		"WITNESS_TLS=" + l.path("tls/users/fleet"), "PATRONICTL_CONFIG_FILE=" + l.path("db1/patroni.yml"),
	}
	err = errors.Join(os.Mkdir(l.path("commands"), 0o755),
		os.WriteFile(l.path("commands.sh"), []byte(commandsScript), 0o755))
	for _, name := range []string{"ssh", "sudo", "systemctl", "witness-agent", "witnessctl"} {
		err = errors.Join(err, os.Symlink("../commands.sh", l.path("commands", name)))
	}
	return err
}

func (l *moveLab) prepareHosts() error {
	names := []byte("127.0.0.1 localhost\n")
	for _, h := range l.hosts {
		l.WatchLog(h.Name, l.path(h.Name, "witness-agent.log"))
		names = fmt.Appendf(names, "%s %s\n", h.Machine().Address(), h.Name)
		home := l.path(h.Name, "home")
		environment := fmt.Appendf(nil, "export NAMESPACE=%s DATA=%s PGHOST=%s HOME=%s XDG_RUNTIME_DIR=%[4]s\n",
			h.Machine().Namespace(), dataDir(h), h.Path(lab.SocketDir), home)
		if err := errors.Join(postgrestest.OwnDir(home, postgrestest.OSUser()), l.configureAgent(h),
			os.WriteFile(l.path(h.Name, "environment"), environment, 0o644)); err != nil {
			return err
		}
	}
	return os.WriteFile(l.path("hosts"), names, 0o644)
}

// configureAgent writes what setup would, but with the lab's paths instead of /etc and /var.
func (l *moveLab) configureAgent(h *lab.Host) error {
	if err := h.Configure(h.Name); err != nil {
		return err
	}
	path := l.path(h.Name, "witness-agent.yaml")
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	text = bytes.Replace(text, []byte("name: db\n"), []byte("name: main\n"), 1)
	return os.WriteFile(path, fmt.Appendf(text, "      replication_passfile: %s\n", l.path(h.Name, "home/pass")), 0o600)
}

// output runs a script on the administrator's machine, up to its first failure.
func (l *moveLab) output(ctx context.Context, script string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "-e", "-o", "pipefail", "-c", script)
	var out strings.Builder
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr, cmd.WaitDelay = l.Dir(), l.env, &out, &out, 5*time.Second
	err := l.admin.Do(cmd.Run)
	if l.ScanOutput("a script", []byte(out.String())); err != nil {
		return out.String(), fmt.Errorf("%s: %w\n%s", script, err, &out)
	}
	return out.String(), nil
}

func (l *moveLab) run(ctx context.Context, script string) error {
	_, err := l.output(ctx, script)
	return err
}

// systemctl runs systemctl on each host.
func (l *moveLab) systemctl(ctx context.Context, args string, hosts ...*lab.Host) error {
	for _, h := range hosts {
		if err := l.run(ctx, "ssh "+h.Name+" systemctl "+args); err != nil {
			return err
		}
	}
	return nil
}

// readLogs returns the end of each service's log.
func (l *moveLab) readLogs(ctx context.Context) string {
	out, _ := l.output(context.WithoutCancel(ctx), "tail -n 25 db*/*.log")
	return out
}

// startWriter starts a client that commits on whichever of the first two hosts accepts writes. db1 must be the primary.
func (l *moveLab) startWriter(ctx context.Context) (*lab.Clients, error) {
	to := []string{l.hosts[0].Database, l.hosts[1].Database}
	w, err := l.Pair.Run(ctx, l.hosts[0], []*lab.Client{{Plain: true, To: to, Name: lab.BothDatabases}})
	if err != nil {
		return nil, err
	}
	if _, err := awaitCommit(ctx, w, time.Now()); err != nil {
		w.Stop()
		return nil, err
	}
	return w, nil
}

// awaitCommit returns a commit that was sent after since.
func awaitCommit(ctx context.Context, w *lab.Clients, since time.Time) (last lab.Answer, err error) {
	err = testenv.Poll(ctx, stepTimeout, func() error {
		if all := w.Answers(); len(all) > 0 && all[len(all)-1].Sent.After(since) {
			last = all[len(all)-1]
			return nil
		}
		return errors.New("the writer cannot commit")
	})
	return last, err
}

func checkSynchronous(ctx context.Context, primary *lab.Host) error {
	return primary.CheckSQL(ctx, "select count(*) from pg_stat_replication where sync_state = 'sync'", "1")
}

func (l *moveLab) awaitArmed(ctx context.Context) error {
	_, err := l.WaitArmed(ctx, stepTimeout, pairName)
	return err
}
