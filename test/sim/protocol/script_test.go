package protocol

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/witnessd/witnessd/witnessd/pair"
)

// script plays the text scenarios in testdata: blocks of steps in a small language, each answered by what
// happened, in short sentences that a database administrator can review without reading Go.
type script struct {
	w     *world // nil before the first "pair"
	story story
	// zero is the origin of the times in the output: the start of the last block that began with a change. Blocks
	// that only advance time or query do not reset it.
	zero time.Duration
	// wants means that the current block expects a violation of G1, where G1 is not guaranteed.
	wants bool
	// backup is the last snapshot of the witness; nil: none in this world.
	backup *pair.Record
}

// untilTimeout is how long "until" waits before it gives up.
const untilTimeout = 60 * time.Second

// problem is an error in one line of a block.
type problem struct {
	line int // 0: the first
	what string
}

func (p *problem) Error() string { return p.what }

// runBlock plays the steps of one block and returns its transcript.
func (s *script) runBlock(lines []string) (string, *problem) {
	type call struct {
		step
		args
	}
	var calls []call
	for i, line := range lines {
		step, args, err := findStep(line)
		if err != nil {
			return "", &problem{i, err.Error()}
		}
		calls = append(calls, call{step, args})
	}
	if s.w != nil && calls[0].changes {
		s.zero = s.w.now
	}
	s.wants = slices.Contains(lines, showsTwo)
	for i, c := range calls {
		if s.w == nil && !c.begins {
			return s.flushOutput(), &problem{i, `there is no pair yet: begin with the step "pair"`}
		}
		err := c.do(s, c.args)
		s.story.observe(s)
		if broken := s.findViolation(); broken != "" {
			return s.flushOutput(), &problem{i, broken} // even if that is why the step failed
		}
		if err != nil {
			return s.flushOutput(), &problem{i, err.Error()}
		}
	}
	return s.flushOutput(), nil
}

const doesNotHold = "a guarantee does not hold: "

// findViolation describes the guarantee that is violated, or returns "".
func (s *script) findViolation() string {
	switch {
	case len(s.w.faults) == 0:
		return s.findLostWrites()
	case s.wants && strings.HasPrefix(s.w.faults[0], "G1:"):
		return ""
	default:
		return doesNotHold + strings.Join(s.w.faults, "; ")
	}
}

// findLostWrites checks G2 now, not only when a database opens: a serving host has every acknowledged write.
func (s *script) findLostWrites() string {
	for _, name := range pairHosts(s.w) {
		db := s.w.hosts[name].db
		if lost := s.w.missingWrites(db); db.isOpen() && db.opened && len(lost) > 0 {
			return fmt.Sprintf("%sG2: %s serves without %d acknowledged writes", doesNotHold, name, len(lost))
		}
	}
	return ""
}

// advanceTime runs in small steps, so that no event is missed, until ok returns true.
func (s *script) advanceTime(limit time.Duration, ok func() bool) bool {
	for end := s.w.now + limit; s.w.now < end && (s.wants || len(s.w.faults) == 0); {
		if ok() {
			return true
		}
		s.w.run(time.Millisecond)
		s.story.observe(s)
	}
	return ok()
}

func (s *script) run(d time.Duration) { s.advanceTime(d, func() bool { return false }) }

// until waits for what is expected to happen; if it does not, the scenario is wrong or the product is.
func (s *script) until(what string, ok func() bool) error {
	if !s.advanceTime(untilTimeout, ok) {
		return fmt.Errorf("not %s within %v", what, untilTimeout)
	}
	return nil
}

// setUpPairs puts the pair of every scenario in place: armed for two seconds, the witness and both hosts connected.
// Further pairs, on hosts of their own, have the same witness.
func (s *script) setUpPairs(pairs int, kernel bool) error {
	e := newEnv()
	e.tracing = true
	s.w, s.story, s.zero, s.backup = newPair(e, "a", "b", pair.DefaultPolicy()), story{}, 0, nil
	s.w.record.Name = "sales"
	for i := 1; i < pairs; i++ {
		newPair(e, fmt.Sprintf("c%d", i), fmt.Sprintf("d%d", i), pair.DefaultPolicy())
	}
	for _, h := range s.w.hosts {
		h.kernel = kernel
	}
	e.startAll()
	if err := s.until("armed", func() bool {
		return !slices.ContainsFunc(e.pairs, func(w *world) bool { return !w.record.Armed() })
	}); err != nil {
		return err
	}
	s.run(2 * time.Second)
	s.zero = s.w.now
	s.story = story{}
	s.story.observe(s)
	s.story.forget()
	s.whoServes()
	return nil
}

// exposingBound is lease and fence time of the default policy.
const exposingBound = 3500 * time.Millisecond

// setUpExposing is like setUpPairs, with engines that cannot hold commits.
func (s *script) setUpExposing(strict bool) error {
	if err := s.setUpPairs(1, false); err != nil {
		return err
	}
	for _, h := range s.w.parts {
		h.db.bound, h.db.strict = exposingBound, strict
	}
	s.run(time.Second) // until both hosts have reported it
	s.zero = s.w.now
	s.story = story{}
	s.story.observe(s)
	s.story.forget()
	return nil
}

// serves reports whether a host acknowledges writes right now.
func (s *script) serves(name string) bool {
	h := s.w.hosts[name]
	return h.db.isOpen() && s.story.host == name && s.w.now-s.story.last < stall
}

func (s *script) flushOutput() string { return s.story.flushText(s.zero) }

// args maps a step's placeholders to the words of a line.
type args map[string]string

// substituteInto replaces placeholders with their values.
func (a args) substituteInto(words string) string {
	for kind, word := range a {
		words = strings.ReplaceAll(words, kind, word)
	}
	return words
}

// findStep looks a line's step up.
func findStep(line string) (step, args, error) {
	words := strings.Fields(line)
	if len(words) == 0 {
		return step{}, nil, fmt.Errorf("an empty line within a block: is the ---- missing?")
	}
	var near []string
	var wrong error
	for _, st := range allSteps() {
		a, ok, err := st.match(words)
		if ok && err == nil {
			return st, a, nil
		}
		if ok && wrong == nil {
			wrong = err
		}
		if first, _, _ := strings.Cut(st.words, " "); first == words[0] {
			near = append(near, st.words)
		}
	}
	switch {
	case wrong != nil:
		return step{}, nil, wrong
	case near != nil:
		return step{}, nil, fmt.Errorf("%q is not a step; similar steps: %s", line, strings.Join(near, ", "))
	}
	return step{}, nil, fmt.Errorf("%q is not a step: testdata/README.md lists them", line)
}

// match matches a line against a step's syntax, in which words in capitals are placeholders.
func (st step) match(words []string) (args, bool, error) {
	pattern := strings.Fields(st.words)
	if len(pattern) != len(words) {
		return nil, false, nil
	}
	a := args{}
	for i, want := range pattern {
		if want == strings.ToUpper(want) {
			a[want] = words[i]
		} else if want != words[i] {
			return nil, false, nil
		}
	}
	for kind, word := range a {
		if err := checkArgument(kind, word); err != nil {
			return nil, true, err
		}
	}
	return a, true, nil
}

// checkArgument validates a step's argument.
func checkArgument(kind, word string) error {
	switch kind {
	case "HOST":
		if word != "a" && word != "b" {
			return fmt.Errorf("%q is not a host: use a (the initial primary) or b", word)
		}
	case "LINK":
		if x, y, ok := linkEnds(word); !ok || !strings.Contains("abw", x) || !strings.Contains("abw", y) || x == y {
			return fmt.Errorf("%q is not a link: write a-b for both directions, a>b for one; w is the witness", word)
		}
	case "TIME":
		if d, err := time.ParseDuration(word); err != nil || d <= 0 || d > time.Hour {
			return fmt.Errorf("%q is not a duration: write 500ms, 5s, 2m", word)
		}
	case "OP":
		if _, ok := operations[word]; !ok {
			return fmt.Errorf("%q is not a database operation: use promote, hold, follow, hand-over or stop", word)
		}
	case "N":
		if n, err := strconv.Atoi(word); err != nil || n < 1 || n > 100 {
			return fmt.Errorf("%q is not a number from 1 to 100", word)
		}
	}
	return nil
}

// linkEnds returns the one-letter names of a link's endpoints.
func linkEnds(link string) (x, y string, ok bool) {
	if len(link) != 3 || link[1] != '-' && link[1] != '>' {
		return "", "", false
	}
	return link[:1], link[2:], true
}

// submitRequest sends an operator's request. A refusal is output, not a test failure.
func (s *script) submitRequest(text string, req pair.AdminRequest) {
	s.story.add(s.w.now, "operator: %s", text)
	if s.w.leader == nil {
		s.story.add(s.w.now, "nobody answers: the witness has no leader")
		return
	}
	if r := s.w.submitRequest(req); r != nil {
		s.story.add(s.w.now, "refused: %v", r)
	}
}
