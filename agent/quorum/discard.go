package quorum

// DiscardVote ends the connection of corosync-qdevice, and with it the vote, so that the next agent process takes over
// neither (rule R31).
func (s *Server) DiscardVote(why error) {
	s.update(func() {
		if s.client != nil {
			s.disconnectLocked(why)
		}
	})
}
