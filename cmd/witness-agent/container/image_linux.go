package container

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// image is the layout and the conventions of a database's official image.
type image interface {
	userName() string
	officialDataDir() string
	// dataMarker is the entry that every initialized data directory has.
	dataMarker() string
	// gateMarker is an entry that a pair's data directory has until the removal of the pair hands it back.
	gateMarker() string
	// describeInstance returns the entry of the configuration's instances.
	describeInstance(dataDir, address string) section
	// configureServer writes what the server needs outside the volume.
	configureServer(dataDir string) error

	// environment returns the variables that lead programs and scripts to a data directory.
	environment(dataDir string) []string
	// createFiles initializes an empty data directory.
	createFiles(ctx context.Context, s server) error
	// serverCommand runs a server. With privateOptions it listens only on its socket, and pingCommand succeeds once it
	// does. stopSignal shuts it down cleanly, without waiting for clients.
	serverCommand(dataDir string) []string
	privateOptions() []string
	pingCommand() []string
	stopSignal() syscall.Signal
	// createDatabase applies the variables for users and the database.
	createDatabase(ctx context.Context, s server) error
	// clientCommand runs the SQL on its standard input in that database.
	clientCommand() []string
	// admitAgents lets the agents log in. The data may come from the official image.
	admitAgents(ctx context.Context, s server) error
}

// findImage goes by the variables that the official images set.
func findImage() (image, error) {
	switch {
	case os.Getenv("PGDATA") != "":
		return newPostgres()
	case os.Getenv("MARIADB_VERSION") != "":
		return mariaDBImage{}, nil
	}
	return nil, errors.New("this is neither the postgres nor the mariadb image: PGDATA and MARIADB_VERSION are not set")
}

// readVariable returns an environment variable, or the content of the file that NAME_FILE names. It then sets the
// variable, for the initialization scripts.
func readVariable(name string) (string, error) {
	value := os.Getenv(name)
	file := os.Getenv(name + "_FILE")
	switch {
	case file == "":
		return value, nil
	case value != "":
		return "", fmt.Errorf("both %s and %[1]s_FILE are set; remove one", name)
	}
	text, err := os.ReadFile(file) //nolint:gosec // The container's owner names it.
	if err != nil {
		return "", fmt.Errorf("read %s_FILE: %w", name, err)
	}
	value = strings.TrimRight(string(text), "\n")
	return value, errors.Join(os.Setenv(name, value), os.Unsetenv(name+"_FILE"))
}

func lookupUser(name string) (*syscall.Credential, error) {
	u, err := user.Lookup(name)
	if err != nil {
		return nil, fmt.Errorf("find the database's user: %w", err)
	}
	uid, errUser := strconv.ParseUint(u.Uid, 10, 32)
	gid, errGroup := strconv.ParseUint(u.Gid, 10, 32)
	return &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}, errors.Join(errUser, errGroup)
}

// server runs programs for a data directory that no agent manages.
type server struct {
	dataDir string
	user    *syscall.Credential // nil: root
	log     io.Writer
	env     []string
}

func (s server) command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Dir = "/"
	cmd.Stdout = s.log
	cmd.Stderr = s.log
	cmd.Env = append(os.Environ(), s.env...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: s.user}
	return cmd
}

// run runs a program to its end. Secrets belong in input, which no other process can see.
func (s server) run(ctx context.Context, input string, args ...string) error {
	cmd := s.command(ctx, args...)
	cmd.Stdin = strings.NewReader(input)
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("%s: %w", args[0], err)
	}
	return nil
}

func newServer(img image, dataDir string, log io.Writer) (server, error) {
	user, err := lookupUser(img.userName())
	return server{dataDir: dataDir, user: user, log: log, env: img.environment(dataDir)}, err
}

// pingInterval is the time between two checks whether a server has started.
const pingInterval = 100 * time.Millisecond

// withServer runs a server for the duration of do. Its start has no timeout, because it may include a crash recovery.
func (h *host) withServer(ctx context.Context, dataDir string, do func(server) error) error {
	s, err := newServer(h.image, dataDir, h.log)
	if err != nil {
		return err
	}
	cmd := s.command(context.WithoutCancel(ctx), append(h.image.serverCommand(dataDir), h.image.privateOptions()...)...)
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start the server: %w", err)
	}
	running, exited := context.WithCancelCause(ctx)
	result := make(chan error, 1)
	go func() {
		result <- cmd.Wait()
		exited(errors.New("the server has exited; see its log above"))
	}()
	quiet := s
	quiet.log = io.Discard
	for err == nil && quiet.run(running, "", h.image.pingCommand()...) != nil {
		if clock.Sleep(running, pingInterval) != nil {
			err = context.Cause(running)
		}
	}
	if err == nil {
		err = do(s)
	}
	_ = cmd.Process.Signal(h.image.stopSignal()) // It fails if the server has exited, which result tells.
	if stopErr := <-result; stopErr != nil && err == nil {
		err = fmt.Errorf("stop the server: %w", stopErr)
	}
	return err
}

const initializingSuffix = ".initializing"

// initialize creates the database beside its directory, so that a failed script or a kill leaves none behind.
func (h *host) initialize(ctx context.Context) error {
	if entries, _ := os.ReadDir(h.dataDir); len(entries) > 0 {
		return fmt.Errorf("%s has files, but no %s; restore the rest, or move them away", h.dataDir, h.image.dataMarker())
	}
	if other := h.volume.findOtherDatabase(h.image.dataMarker()); other != "" {
		return fmt.Errorf("%s is empty, but the volume has a database in %s; use the image of its version and "+
			"point the data directory there, or move it out of the volume", h.dataDir, other)
	}
	printLine(h.log, "initializing a new database in %s", h.dataDir)
	s, err := newServer(h.image, h.dataDir+initializingSuffix, h.log)
	if err != nil {
		return err
	}
	if err := errors.Join(os.RemoveAll(s.dataDir), makeDir(s.dataDir, s.user)); err != nil {
		return err
	}
	if err := h.image.createFiles(ctx, s); err != nil {
		return err
	}
	if err := h.withServer(ctx, s.dataDir, func(s server) error {
		if err := h.image.createDatabase(ctx, s); err != nil {
			return err
		}
		return runScripts(ctx, s, scriptDir, h.image.clientCommand())
	}); err != nil {
		return err
	}
	if err := syscall.Rename(s.dataDir, h.dataDir); err != nil { // Unlike os.Rename, it replaces an empty directory.
		return fmt.Errorf("rename %s: %w", s.dataDir, err)
	}
	return filesys.SyncDir(filepath.Dir(h.dataDir))
}

// scriptDir is where the official images look for initialization scripts.
const scriptDir = "/docker-entrypoint-initdb.d"

// shellScriptRunner runs or sources the script $0. Its arguments are the client, for a function that the official
// images give to sourced scripts.
const shellScriptRunner = `sql_client=("$@"); set --
docker_process_sql() { "${sql_client[@]}" "$@"; }
if [ -x "$0" ]; then "$0"; else . "$0"; fi`

// runScripts runs a directory's scripts in the order of their names.
func runScripts(ctx context.Context, s server, dir string, client []string) error {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	readers := map[string]string{".sql": "cat", ".sql.gz": "zcat", ".sql.xz": "xzcat", ".sql.zst": "zstdcat"}
	for _, e := range entries {
		path := filepath.Join(dir, e.Name())
		var args []string
		for suffix, reader := range readers {
			if strings.HasSuffix(path, suffix) {
				args = append([]string{"bash", "-o", "pipefail", "-c", `"$0" "$1" | "${@:2}"`, reader, path}, client...)
			}
		}
		if strings.HasSuffix(path, ".sh") {
			args = append([]string{"bash", "-e", "-o", "pipefail", "-c", shellScriptRunner, path}, client...)
		}
		if args == nil {
			printLine(s.log, "ignoring %s", path)
			continue
		}
		printLine(s.log, "running %s", path)
		if err := s.run(ctx, "", args...); err != nil {
			return fmt.Errorf("run %s: %w", path, err)
		}
	}
	return nil
}
