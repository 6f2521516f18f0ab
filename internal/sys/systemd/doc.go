// Package systemd talks to systemd: notifications, socket activation, the file descriptor store, cgroups, and
// overrides of database units.
package systemd
