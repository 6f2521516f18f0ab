// Package raftstore provides a replicated log of opaque entries. It is the only importer of hashicorp/raft, and
// documents and works around that library's pitfalls.
//
// # What it promises
//
//   - An entry that [Store.Propose] reports as applied is stored durably and permanently by a quorum, and every
//     node's [Machine] applies it at the same index.
//   - [Store.Lead] runs a callback for each term that this node leads. Callbacks never overlap, and start only
//     after a barrier of the term has been applied, so they see all writes of earlier leaders.
//   - [Store.Confirmed] returns the mark up to which a quorum of voters has accepted this node as the leader of a
//     term, through messages sent after the mark. It does not depend on any clock, costs no message and no disk
//     access, and serves any number of waiting requests at once.
//   - A node whose disk hangs or fails exits ([Options.OnFault]). It never continues with state that may not be
//     on disk. It also exits within seconds if its log or identity file is deleted, replaced or mounted over. It
//     first writes its log back if it can. A deleted snapshot is written again.
//   - A vote costs one write, and is on disk before any message that depends on it leaves. Elections finish as long
//     as a write returns within [Options.StallLimit], because each failed one lengthens the timeouts.
//   - A node keeps a backup of its state before it drops entries that it knew were committed. [Store.Problems]
//     reports that, and a slow disk.
//   - A node does not start if its files are truncated, corrupt or missing ([ErrDamaged]). Only a rollback of a
//     whole file, or of the last write, goes undetected.
//   - A directory belongs to one node and one group. It cannot be opened under another name ([ErrOtherNode]), and
//     nodes of different groups reject each other.
//   - A node with an empty directory neither votes nor counts toward a quorum until it has caught up, and founds
//     a group only together with all initial members ([Options.Bootstrap]), or on request ([FoundAlone]).
//   - A membership change is refused if the reachable voters would not be a majority afterwards ([ErrNoQuorum]).
//   - A leader that the other nodes cannot reach transfers leadership to a reachable node ([Store.Supervise]).
//
// # What it does not promise
//
//   - That only one node considers itself the leader: a deposed leader may do so briefly. Use Confirmed.
//   - That a failed proposal had no effect: see [ErrOutcomeUnknown].
//   - That an older copy of a node's own directory is detected. It has the right identity but lacks later votes and
//     entries. Only a node that knew those entries to be committed notices their loss, and not in every case: it may
//     have lost its last seconds to a power failure, or get a snapshot that does not say what it replaces. If two
//     nodes led the same term, only a follower that is sent the differing entries notices.
//   - That identities protect a node of an older release, or a group that still has one: see label.go.
//
// # Time
//
// All durations in this package use this node's Go monotonic clock. Safety depends on none of them: they decide
// when to give up, never who leads.
//
// # Founding a group
//
// A new group needs all its members, because two empty nodes cannot tell a first start from two lost disks. The group's
// ID is a hash of the members' directory IDs, so it needs no log entry. It is sent in Raft fields that older releases
// ignore.
package raftstore
