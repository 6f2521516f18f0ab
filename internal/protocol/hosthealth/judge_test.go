package hosthealth

import (
	"testing"
	"time"
)

func TestJudge(t *testing.T) {
	for name, c := range map[string]struct {
		e    Evidence
		want State
	}{
		"nothing known":             {Evidence{}, Unknown},
		"answers":                   {Evidence{Running: true, Answers: true, Disk: DiskWell}, Working},
		"stopped":                   {Evidence{Answers: true, Disk: DiskWell}, Unknown},
		"one late check":            {Evidence{Running: true, Progress: Committing}, Unknown},
		"late and committing":       {Evidence{Running: true, WorksLate: true, Progress: Committing}, Overloaded},
		"between two late checks":   {Evidence{Running: true, Answers: true, WorksLate: true}, Overloaded},
		"briefly silent":            {Evidence{Running: true}, Unknown},
		"silent for long":           {Evidence{Running: true, Overdue: true}, Hung},
		"commits, but accepts none": {Evidence{Running: true, Overdue: true, Progress: Committing}, Hung},
		"suspect disk":              {Evidence{Running: true, Answers: true, Disk: DiskSuspect}, Working},
		"slow disk":                 {Evidence{Running: true, Answers: true, Disk: DiskSlow}, Sick},
		"slow disk under load":      {Evidence{Running: true, WorksLate: true, Disk: DiskSlow}, Sick},
		"slow disk, stopped":        {Evidence{Disk: DiskSlow}, Sick},
		"lossy link":                {Evidence{Running: true, Answers: true, LossyLink: true}, Sick},
		"steal":                     {Evidence{Running: true, Answers: true, CPUSteal: true}, Sick},
		"hung tablespace":           {Evidence{Running: true, Answers: true, Disk: DiskHung}, Sick},
		"hung data, answers":        {Evidence{Running: true, Answers: true, Disk: DiskHung, DataHung: true}, Hung},
		"hung data, computing":      {Evidence{Running: true, Disk: DiskHung, DataHung: true, Progress: Computing}, Hung},
		"hung data, clients commit": {Evidence{Running: true, Disk: DiskHung, DataHung: true, Progress: Committing}, Sick},
	} {
		if got, want := Judge(c.e), (Verdict{State: c.want, Disk: c.e.Disk}); got != want {
			t.Errorf("%s: got %+v, want %+v", name, got, want)
		}
	}
}

func TestProgressExpires(t *testing.T) {
	var p ProgressTracker
	p.AddReading(Committing, time.Second)
	p.AddReading(NoProgress, 2*time.Second)
	if got := p.Progress(3 * time.Second); got != Committing {
		t.Errorf("between two bursts: got %v, want commits", got)
	}
	if got := p.Progress(time.Second + progressTimeout); got != NoProgress {
		t.Errorf("after the last commit: got %v, want none", got)
	}
}

func TestComputingNeedsProof(t *testing.T) {
	for name, c := range map[string]struct {
		proof func(p *ProgressTracker, now time.Duration)
		want  Progress
	}{
		"none":      {func(*ProgressTracker, time.Duration) {}, NoProgress},
		"an answer": {(*ProgressTracker).AddAnswer, Computing},
		"a commit":  {func(p *ProgressTracker, now time.Duration) { p.AddReading(Committing, now) }, Computing},
	} {
		var p ProgressTracker
		const end = ComputingTimeout + 2*time.Second
		for now := time.Second; now <= end; now += time.Second {
			if p.AddReading(Computing, now); now == ComputingTimeout/2 {
				c.proof(&p, now)
			}
		}
		if got := p.Progress(end); got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}
