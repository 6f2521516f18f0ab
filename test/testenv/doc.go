// Package testenv gives tests what they need of the machine: ports, scratch directories, polling, and frozen
// processes and files.
package testenv
