# The keys are described in docs/guides/pairs-from-git.md. After an edit, run: docker compose start pair
pairs:
  - name: app
    hosts: [db1, db2]
    initial_primary: db1
    policy: {leave_sick: true}
