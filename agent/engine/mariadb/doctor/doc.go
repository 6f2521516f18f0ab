// Package doctor checks whether a MariaDB instance meets the requirements of a pair.
package doctor
