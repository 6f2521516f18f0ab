// Package doctor implements the checks and fixes of "witness-agent doctor" for PostgreSQL.
package doctor
