// Package hook runs an administrator's commands when the role of an instance changes.
//
// Leases never wait for a hook. Commands of one instance run in event order; those of different instances run
// concurrently. At its timeout a command is killed with its children. There is no shell, and only PATH, LANG and
// TZ are inherited.
//
// The commands of a Primary event can be retried until they succeed; see [Runner.Retry]. Any other event is delivered
// at most once per agent run, and is lost if the agent is killed before its command finishes, so correctness must not
// depend on a hook alone. A command survives a killed agent, and then has no timeout.
package hook
