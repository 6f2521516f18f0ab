// Package demo is the engine for demodb, the demonstration database. It shows a failover on a machine without a
// database, and gives the agent's tests a real process to kill.
//
// demodb always starts as a mirror, and permission to commit without the mirror ends with the process. The
// restart gate (R10) therefore needs no file that could be missing or stale. For the same reason LetGo does not
// outlast the process.
//
// The engine asks the kernel which process serves a data directory, so it also finds one that hangs or was
// started manually. demodb runs detached and survives the agent (under systemd this needs KillMode=process), and
// the next agent adopts it. The engine needs Linux, because it detects exits through a pidfd.
package demo
