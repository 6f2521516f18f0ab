//go:build linux

package main

import (
	"context"
	"errors"
	"os/exec"
	"strings"
	"time"

	"github.com/witnessd/witnessd/test/lab"
)

// laptop is the machine on which the user dba follows the quick start.
const laptop = "laptop"

// createUser gives dba an account with sudo on every machine, and the packages. Root does not accept dba's SSH key.
func (l *testbed) createUser(ctx context.Context) error {
	_, err := l.runScript(ctx, "ln -s "+l.packages+` release
		dpkg-deb -x release/witnessctl_*.deb programs; ln -s programs/usr/bin bin
		mkdir -p dba/.ssh; cd dba/.ssh
		ssh-keygen -q -t ed25519 -N '' -f id_ed25519
		cat id_ed25519.pub `+l.dir+`/ssh/key.pub >authorized_keys
		printf 'StrictHostKeyChecking accept-new\nBatchMode yes\n' >config`)
	if err != nil {
		return err
	}
	for name := range l.hosts {
		if err := l.createAccount(ctx, name); err != nil {
			return err
		}
	}
	_, err = l.runScript(ctx, "scp -q release/*.deb dba@"+laptop+":")
	return err
}

func (l *testbed) createAccount(ctx context.Context, machine string) error {
	_, err := l.runScript(ctx, "tar -c dba | ssh root@"+machine+` 'set -e
		useradd --create-home --shell /bin/bash dba; tar -x -C /home; chown -R dba: /home/dba
		echo "dba ALL=(ALL) NOPASSWD: ALL" >/etc/sudoers.d/dba'`)
	return err
}

// repeatInit checks that a second witness init keeps an edited configuration, and that no copy of the keys is left.
const repeatInit = `echo '# edited' | ssh db2 sudo tee -a /etc/witnessd/witnessd.yaml
	witnessctl witness init db1 db2 witness1 --copy --sudo
	ssh db2 'sudo grep -x "# edited" /etc/witnessd/witnessd.yaml && ! ls -d /tmp/*/witnessd'`

// setUp runs the commands of the quick start as an ordinary user, with clients writing throughout.
func setUp(ctx context.Context, l *testbed) error {
	if err := l.createUser(ctx); err != nil {
		return err
	}
	if err := l.followManual(ctx, "docs/getting-started/quick-start.md", "db1",
		"2. Start the witness", "3. Prepare the database hosts", "If sudo asks for a password", "4. Create the pair",
	); err != nil {
		return err
	}
	return errors.Join(l.runAsUser(ctx, repeatInit), l.hosts[databases[0]].checkOwners(ctx, "tls", "agent-tls"))
}

// followManual runs the commands below some headings of a page. A setup whose partner is primary gets the flags that
// the engine's guide adds for a mirror.
func (l *testbed) followManual(ctx context.Context, path, primary string, headings ...string) error {
	page, err := lab.ReadManual(path)
	if err != nil {
		return err
	}
	var blocks []string
	for _, heading := range headings {
		block, err := page.Block(heading, "")
		if err != nil {
			return err
		}
		block = strings.ReplaceAll(block, "10.0.0.9", network+"200") // the virtual IP
		blocks = append(blocks, strings.ReplaceAll(block, "--partner "+primary, "--partner "+primary+l.engine.mirror))
	}
	return l.runAsUser(ctx, strings.Join(blocks, "\n"))
}

// runAsUser runs a script as dba on the laptop.
func (l *testbed) runAsUser(ctx context.Context, script string) error {
	ctx, cancel := context.WithTimeout(ctx, 15*time.Minute) // The manual's loops have no limit.
	defer cancel()
	if _, err := runCommand(exec.CommandContext(ctx, "ssh", "dba@"+laptop, "set -eo pipefail\n"+script)); err != nil {
		return err
	}
	// The other rows run witnessctl in this program's namespaces, with dba's certificate.
	_, err := l.runScript(ctx, "scp -qrp dba@"+laptop+`:.config . && sed -i "s|/home/dba|$HOME|" .config/witnessctl.yaml`)
	return err
}
