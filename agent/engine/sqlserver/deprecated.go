package sqlserver

import (
	"context"
	"time"
)

// Looks is the former name of [PositionHistory].
//
// Deprecated: use [PositionHistory].
type Looks = PositionHistory

// LookPause is the former name of [PollInterval].
//
// Deprecated: use [PollInterval].
const LookPause = PollInterval

// Seen is the former name of [HealthInput].
//
// Deprecated: use [HealthInput].
type Seen = HealthInput

// Sentence is the former name of [JoinParts].
//
// Deprecated: use [JoinParts].
func Sentence(parts ...string) string { return JoinParts(parts...) }

// Titled is the former name of [PascalCase].
//
// Deprecated: use [PascalCase].
func Titled(word string) string { return PascalCase(word) }

// CutShort cancels the running call.
//
// Deprecated: use [Instance.BeginFence].
func (i *Instance) CutShort() { i.CancelCall() }

// CancelCall cancels the running call, as a fence does.
//
// Deprecated: use [Instance.BeginFence], which also refuses the calls that begin during the fence.
func (i *Instance) CancelCall() { i.BeginFence()() }

// Bounded is the former name of [Client.ExecWithTimeout].
//
// Deprecated: use [Client.ExecWithTimeout].
func (c *Client) Bounded(ctx context.Context, s Statement, timeout time.Duration) error {
	return c.ExecWithTimeout(ctx, s, timeout)
}

// TakeWords is the former name of [Config.NormalizeEnums].
//
// Deprecated: use [Config.NormalizeEnums].
func (c *Config) TakeWords() { c.NormalizeEnums() }
