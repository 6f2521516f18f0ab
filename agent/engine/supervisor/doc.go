// Package supervisor holds what the engines with a server process of their own share: the plans of promotion and
// handover, the lock that orders operations, and the order of repairs.
package supervisor
