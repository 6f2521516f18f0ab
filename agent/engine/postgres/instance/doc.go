// Package instance gives access to one PostgreSQL instance: its configuration, data directory, binaries, passwords, and
// connections to it and to its partner. It never starts, stops or promotes a server.
package instance
