// Package haproxy tests the configuration in deploy/haproxy with Debian's HAProxy, in front of fake databases and
// the agents' role endpoints.
package haproxy
