// Package setup discovers the instances on a host, and removes the agent's files from a restored backup.
package setup
