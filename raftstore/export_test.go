package raftstore

import "time"

func (s *Store) ElectionTimeout() time.Duration { return s.raft.ReloadableConfig().ElectionTimeout }
