# Rules for the schemas under proto/. `make lint` checks them, `make breaking` compares with a commit.
version: v2
modules:
  - path: proto
lint:
  use:
    - STANDARD
    - COMMENTS # the comments are the API reference
breaking:
  use:
    - FILE # the strictest level: agents and Raft logs of other releases must stay compatible
