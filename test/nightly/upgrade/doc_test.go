// Package upgrade tests major upgrades of a PostgreSQL pair under writers, with the commands of the guide. One upgrade
// runs by default, and the other scenarios with -tags long. To compare the write downtime with a bare pg_upgrade's:
//
//	go test -tags long ./test/nightly/upgrade -run Downtime -v -rounds 3
package upgrade
