// Package instance accesses a local MariaDB installation: its binaries, processes, option files, restart gate, data
// directory and logins. It never starts or stops the server, so the engine and doctor can both use it.
//
// # Layout
//
// The package knows where a host keeps a MariaDB database's files, and gives a clone the same layout.
//
// A backup is one flat directory. A host may keep parts elsewhere, by options, symbolic links or DATA DIRECTORY. Those
// parts are staged on their own disks, and exchanged while the data directory is missing or empty, so that no server
// can start on a mix of two copies. Replaced files are saved on their disks.
//
// The database's user controls the links, so files outside the data directory are moved and deleted as that user.
package instance
