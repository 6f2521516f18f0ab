// Package mariadbupgrade follows the guide to upgrading MariaDB, from the installed 10.11 to an unpacked 11.8. Its
// tests take minutes and run only with -tags long. Package managers and systemd are not involved.
package mariadbupgrade
