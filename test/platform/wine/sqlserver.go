package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/tsql"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

const (
	// conformanceTimeout bounds the whole run of the conformance checks.
	conformanceTimeout = 20 * time.Minute
	fakePassword       = "Only-for-fakes-1"
	passwordFile       = "sa.password"
)

func (b *winePrefix) sqlServerSteps() []step {
	return []step{
		{"installed instances are read from the registry", b.runTests("installed.test.exe")},
		{"setup and doctor find and examine a fake SQL Server", b.checkSetup},
		{"conformance passes on three fake SQL Servers", b.checkConformance},
	}
}

func fakeAddress(n int) string { return fmt.Sprintf("127.0.0.1:%d", 17420+n) }

// startFake runs a fake SQL Server, as a Linux program, until stop is called. After it has exited it is started
// again when the file start-N appears, which a Windows command can create.
func (b *winePrefix) startFake(ctx context.Context, n int) (stop func(), err error) {
	backups, signal := filepath.Join(b.dir, "backups"), filepath.Join(b.dir, fmt.Sprint("start-", n))
	err = errors.Join(os.MkdirAll(backups, 0o700),
		os.WriteFile(filepath.Join(b.dir, passwordFile), []byte(fakePassword), 0o600))
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for ctx.Err() == nil {
			name := fmt.Sprint("sql", n)
			cmd := exec.CommandContext(ctx, filepath.Join(b.dir, "fakesql"), "-dir", filepath.Join(b.dir, name),
				"-name", name, "-listen", fakeAddress(n), "-login", "sa:"+fakePassword, "-platform", "Windows",
				"-backup-dir", backups)
			cmd.Stderr = os.Stderr
			_ = cmd.Run()         // the step fails if the fake does not answer
			_ = os.Remove(signal) // left from the previous start
			for os.Remove(signal) != nil {
				if clock.Sleep(ctx, 50*time.Millisecond) != nil {
					return
				}
			}
		}
	}()
	return func() { cancel(); <-done }, nil
}

func (b *winePrefix) checkConformance(ctx context.Context) error {
	// Dropping packets would need root.
	args := []string{
		"witness-agent.exe", "conformance", "--password-file", passwordFile, "--backup-dir", `C:\backups`,
		"--skip", "link-cut",
	}
	for n := 1; n <= 3; n++ {
		stop, err := b.startFake(ctx, n)
		if err != nil {
			return err
		}
		defer stop()
		args = append(args, "--server", fakeAddress(n), "--endpoint", fmt.Sprintf("127.0.0.1:%d", 17430+n),
			"--start-command", fmt.Sprintf(`echo start>"start-%d"`, n))
	}
	if out, err := b.wineWithin(ctx, conformanceTimeout, args...); err != nil {
		return fmt.Errorf("%w:\n%s", err, out)
	}
	_, err := os.Stat(filepath.Join(b.dir, "fake-transcript.json"))
	return err
}

// installInstance makes the default instance appear installed, and running since boot: a service that does nothing,
// and the registry keys that lead to the fake's port.
const installInstance = `set KEY=HKLM\SOFTWARE\Microsoft\Microsoft SQL Server
set TCP=%KEY%\MSSQL16.MSSQLSERVER\MSSQLServer\SuperSocketNetLib\Tcp
reg add "%KEY%\Instance Names\SQL" /v MSSQLSERVER /d MSSQL16.MSSQLSERVER /f
reg add "%TCP%" /v Enabled /t REG_DWORD /d 1 /f
reg add "%TCP%" /v ListenOnAllIPs /t REG_DWORD /d 0 /f
reg add "%TCP%\IPAll" /v TcpPort /d 17424 /f
reg add "%TCP%\IP1" /v TcpPort /d 17424 /f
reg add "%TCP%\IP1" /v IpAddress /d 127.0.0.1 /f
reg add "%TCP%\IP1" /v Enabled /t REG_DWORD /d 1 /f
sc create MSSQLSERVER binpath= "%CD%\service.test.exe serve-as-service" start= auto
sc start MSSQLSERVER
`

const nodeConfig = `node: n1
data_dir: 'C:\node'
nodes: [{id: n1, raft: "127.0.0.1:17410", api: "127.0.0.1:17411"}]
raft: {listen: "127.0.0.1:17410", advertise: "127.0.0.1:17410"}
api: {listen: "127.0.0.1:17411", advertise: "127.0.0.1:17411"}
http: {listen: "127.0.0.1:17415"}
tls: {cert: 'C:\n1\tls.crt', key: 'C:\n1\tls.key', ca: 'C:\n1\ca.crt'}
`

// runBatch runs commands in cmd.exe.
func (b *winePrefix) runBatch(ctx context.Context, commands string) error {
	text := strings.ReplaceAll(commands+"\n", "\n", "\r\n")
	if err := os.WriteFile(filepath.Join(b.dir, "commands.bat"), []byte(text), 0o644); err != nil {
		return err
	}
	return b.expectOutput("", "cmd", "/c", "commands.bat")(ctx)
}

// startWitness starts a witness of one node, which is killed with the prefix.
func (b *winePrefix) startWitness(ctx context.Context) error {
	if err := b.expectOutput("wrote", "witnessctl.exe", "certs", "node", "n1")(ctx); err != nil {
		return err
	}
	issued := os.DirFS(filepath.Join(b.dir, "witness-ca", "nodes", "n1"))
	err := errors.Join(os.WriteFile(filepath.Join(b.dir, "node.yaml"), []byte(nodeConfig), 0o644),
		os.CopyFS(filepath.Join(b.dir, "prefix", "drive_c", "n1"), issued))
	if err != nil {
		return err
	}
	return b.runBatch(ctx, "start /b witnessd.exe run --config node.yaml")
}

func (b *winePrefix) createDatabase(ctx context.Context, address string) error {
	c := sqlserver.Default()
	c.Listen, c.User, c.PasswordFile = address, "sa", filepath.Join(b.dir, passwordFile)
	client := sqlserver.NewClient(c, address)
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	for {
		_, err := client.Admin(ctx, tsql.CreateDatabase("shop"))
		if err == nil || sqlserver.ClassOf(err) != sqlserver.ClassUnreachable ||
			clock.Sleep(ctx, 50*time.Millisecond) != nil {
			return err
		}
	}
}

// checkSetup runs setup on an instance that Windows starts at boot, fixes that, and runs setup and doctor.
func (b *winePrefix) checkSetup(ctx context.Context) error {
	stop, err := b.startFake(ctx, 4)
	if err != nil {
		return err
	}
	defer stop()
	err = errors.Join(b.startWitness(ctx), b.runBatch(ctx, installInstance), b.createDatabase(ctx, fakeAddress(4)))
	if err != nil {
		return err
	}
	setup := []string{
		"witness-agent.exe", "setup", "--config", `C:\setup.yaml`, "--engine", "sqlserver-mirroring", "--host", "sql1",
		"--address", "127.0.0.2", "--partner", fakeAddress(5), "--witness", "127.0.0.1:17411", "--admin-user", "sa",
		"--admin-password-file", passwordFile, "--start=false",
	}
	const fix = `sc config "MSSQLSERVER" start= demand`
	if out, err := b.wine(ctx, setup...); err == nil || !strings.Contains(out, fix) {
		return fmt.Errorf("setup does not stop at a start at boot: %w\n%s", err, out)
	}
	// The same change in the registry, which does not depend on how much of sc Wine has.
	err = b.runBatch(ctx, `reg add HKLM\SYSTEM\CurrentControlSet\Services\MSSQLSERVER /v Start /t REG_DWORD /d 3 /f`)
	if err == nil {
		err = b.expectOutput("this host is prepared", setup...)(ctx)
	}
	if err != nil {
		return err
	}
	// The database is not mirrored yet, so doctor must not call the host healthy.
	out, err := b.wine(ctx, "witness-agent.exe", "doctor", "--config", `C:\setup.yaml`)
	if err == nil || !strings.Contains(out, "only the agent starts") || !strings.Contains(out, "not mirrored") {
		return fmt.Errorf("doctor: %w\n%s", err, out)
	}
	return nil
}
