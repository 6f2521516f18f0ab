// Package process watches and ends the processes of a database, told by the kernel and not by looking again and again.
package process
