// Package instance accesses a local MariaDB installation: its binaries, processes, option files, restart gate, data
// directory and logins. It never starts or stops the server, so the engine and doctor can both use it.
package instance
