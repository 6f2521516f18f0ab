package transcripttest

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/conformance"
	"github.com/witnessd/witnessd/test/fake/sqlservertest"
	"github.com/witnessd/witnessd/test/testenv"
)

// This file runs package conformance against fake instances in the test's process.

// Password is the password of the instances' sa.
const Password = "Scratch-instance-7"

// second is how long the fakes' timeouts and leases take per second.
const second = 100 * time.Millisecond

// Start starts n fakes that behave like new installations, and returns them with options under which every check
// can run. fake selects their edition, version and behavior.
func Start(t testing.TB, n int, fake sqlservertest.Options) (conformance.Options, []*sqlservertest.Instance) {
	t.Helper()
	dir := t.TempDir()
	o := conformance.Options{
		Login: sqlserver.Default(), Databases: conformance.DefaultDatabases, Timeout: time.Minute, Second: second,
		Transcript: filepath.Join(dir, "transcript.json"), Output: t.Output(),
	}
	o.Login.User, o.Login.PasswordFile = "sa", filepath.Join(dir, "password")
	if err := os.WriteFile(o.Login.PasswordFile, []byte(Password), 0o600); err != nil {
		t.Fatal(err)
	}
	fake.Login, fake.Second, fake.Ping = "sa:"+Password, second, second
	fake.Endpoint, fake.BackupDir = sqlservertest.NoEndpoint, dir
	var instances []*sqlservertest.Instance
	for range n {
		instance := sqlservertest.Start(t, fake)
		instances = append(instances, instance)
		o.Servers = append(o.Servers, conformance.Server{
			Address: instance.Address(), Endpoint: testenv.AddressFor(t), BackupDir: dir, Start: startIfEnded(instance),
		})
	}
	cut := func(drop bool) conformance.Action {
		return func(context.Context) error {
			instances[0].Knobs().Cut(o.Servers[1].Endpoint, drop, drop)
			return nil
		}
	}
	o.Cut, o.Heal = cut(true), cut(false)
	return o, instances
}

func startIfEnded(instance *sqlservertest.Instance) conformance.Action {
	return func(ctx context.Context) error {
		select {
		case <-instance.Ended():
			return instance.Again(ctx)
		default:
			return nil
		}
	}
}
