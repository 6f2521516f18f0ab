// Package corosynctest simulates corosync's nodes for the witness's tests, and corosync-qdevice for the agent's.
package corosynctest
