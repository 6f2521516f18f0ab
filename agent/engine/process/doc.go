// Package process watches and signals database processes. It detects exits through pidfds, without polling.
package process
