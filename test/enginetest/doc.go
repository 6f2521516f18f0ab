// Package enginetest is the contract that every engine with a data directory must keep, tested on real servers.
package enginetest
