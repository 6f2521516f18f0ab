// Package conf defines the MariaDB engine's configuration and the server settings that a pair requires.
package conf
