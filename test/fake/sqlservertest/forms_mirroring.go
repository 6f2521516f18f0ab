package sqlservertest

import (
	"context"

	"github.com/witnessd/witnessd/test/fake/sqlservertest/model"
)

var mirroringForms = []form{
	commandForm("ALTER DATABASE <name> SET <word> = <value>", func(ctx context.Context, s *session, words []string) error {
		return s.model().AlterMirroring(ctx, words[0], model.Verb(words[1]+" ="), words[2])
	}),
	commandForm("ALTER DATABASE <name> SET PARTNER TIMEOUT <value>",
		func(ctx context.Context, s *session, words []string) error {
			return s.model().AlterMirroring(ctx, words[0], model.Timeout, words[1])
		}),
	commandForm("ALTER DATABASE <name> SET <rest>", func(ctx context.Context, s *session, words []string) error {
		return s.model().AlterMirroring(ctx, words[0], model.Verb(words[1]), "")
	}),
	commandForm("ALTER ENDPOINT <name> STATE = <word>", func(ctx context.Context, s *session, words []string) error {
		return s.model().AlterEndpoint(ctx, words[1] == "STARTED")
	}),
}
