// Package dbuser acts as the OS user that owns a database: it looks the user up, connects as that user, and writes
// files into the user's directories.
package dbuser
