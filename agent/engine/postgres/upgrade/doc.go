// Package upgrade moves a PostgreSQL instance to another major version: a primary with pg_upgrade --link, a standby
// by saving its data and cloning the upgraded primary.
//
// It guarantees that:
//   - The check changes neither the data nor the configuration.
//   - The record is on disk before the first change. Until it says "committed", the old version can be restored after
//     a crash at any point.
//   - The two clusters share their table files, so running either would damage the other. While both are valid,
//     neither is at a path where the agent, a unit or an administrator's usual command would start it.
//   - Files are changed with the permissions of the server's user.
//
// It does not guarantee that pg_upgrade succeeds after a successful check, which does not restore the schema.
package upgrade
