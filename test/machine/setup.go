package main

import "context"

// setUp follows docs/getting-started/quick-start.md, with clients writing throughout.
func setUp(ctx context.Context, l *testbed) error {
	if _, err := l.runScript(ctx, "ln -s "+l.packages+" release && dpkg-deb -x release/witnessctl_*.deb programs && "+
		"ln -s programs/usr/bin bin"); err != nil {
		return err
	}
	for _, step := range []string{
		`for w in witness1 witness2 witness3; do
			scp -q release/witnessctl_*.deb release/witnessd_*.deb root@$w:/tmp/
			ssh root@$w 'apt-get -qq install /tmp/witness*.deb' >/dev/null
		done
		witnessctl witness init witness1 witness2 witness3 --copy
		for h in db1 db2; do
			scp -q release/witnessctl_*.deb release/witness-agent_*.deb root@$h:/tmp/
			ssh root@$h 'apt-get -qq install /tmp/witness*.deb' >/dev/null
		done`,
		`nodes=witness1,witness2,witness3
		witnessctl token create --host db1 | ssh root@db1 witness-agent setup --witness $nodes --partner db2
		witnessctl token create --host db2 | ssh root@db2 witness-agent setup --witness $nodes --partner db1 --mirror`,
		`witnessctl pair create payroll --host db1 --host db2 --wait`,
	} {
		if _, err := l.runScript(ctx, step); err != nil {
			return err
		}
	}
	return nil
}
