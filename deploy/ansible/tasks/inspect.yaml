---
# Delegation also reaches later batches, and the nodes that --limit leaves out.
- name: Read the installed certificates
  ansible.builtin.command:
    argv: [sh]
    stdin: "{{ lookup('file', role_path ~ '/files/inspect.sh') }}"
  delegate_to: "{{ item }}"
  loop: "{{ groups[witnessd_nodes] | union(ansible_play_hosts_all | intersect(groups[witnessd_databases])) }}"
  run_once: true
  register: witnessd_inspected
  changed_when: false
  ignore_unreachable: true
  ignore_errors: true

- name: Without the CA, look for the running witness
  ansible.builtin.command:
    argv: [witnessctl, status, -o, json]
  delegate_to: localhost
  become: false
  run_once: true
  register: witnessd_running
  changed_when: false
  failed_when: false
  when: not witnessd_has_ca

# A checkout without the CA skips this if every node is installed and witnessctl reaches them; it copies no certificate.
# An empty report is refused, so a machine may be unreachable only if it is outside the play.
- name: Check them, and generate the nodes' configuration and certificates
  vars:
    witnessd_reports: "{{ witnessd_inspected.results | selectattr('item', 'in', ansible_play_hosts_all) | list
      + witnessd_inspected.results | selectattr('stdout', 'defined') | list }}"
    witnessd_missing: "{{ witnessd_reports | selectattr('item', 'in', groups[witnessd_nodes])
      | map(attribute='stdout') | map('default', '') | reject('search', 'file:witnessd.yaml:') | list }}"
  when: witnessd_running.rc | default(1) != 0 or witnessd_missing | length > 0
    or (witnessd_running.stdout | from_json).node not in groups[witnessd_nodes]
  ansible.builtin.command:
    argv: "{{ ['witnessctl', 'witness', 'init', '--inspected', '--dir', witnessd_authority]
      + groups[witnessd_nodes] | map('regex_replace', '^(.*)$', '\\1=\\1') }}"
    stdin: "{{ dict(witnessd_reports | map(attribute='item')
      | zip(witnessd_reports | map(attribute='stdout') | map('default', ''))) | to_json }}"
  delegate_to: localhost
  become: false
  run_once: true
  any_errors_fatal: true
  register: witnessd_initialized
  changed_when: witnessd_initialized.rc == 0 and ' 0 files are new' not in witnessd_initialized.stdout
