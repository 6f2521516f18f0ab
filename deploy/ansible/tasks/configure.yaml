---
# Sets witnessd_keys in the configuration of witnessd_service, and restarts it if that is a change.
- name: Read the configuration
  ansible.builtin.slurp:
    src: /etc/witnessd/{{ witnessd_service }}.yaml
  register: witnessd_config
  no_log: true

- name: Change the configuration
  vars:
    witnessd_text: "{{ witnessd_config.content | b64decode | witnessd_set_keys(witnessd_keys) }}"
  when: witnessd_text != witnessd_config.content | b64decode
  block:
    - name: Check that the witness can spare this node
      ansible.builtin.include_tasks: quorum.yaml
      when: witnessd_service == 'witnessd'

    - name: Write the configuration
      ansible.builtin.copy:
        content: "{{ witnessd_text }}"
        dest: /etc/witnessd/{{ witnessd_service }}.yaml
        validate: "{{ witnessd_service }} config check --config %s"

    # An agent restarts within its lease, and its database keeps running.
    - name: Restart the service
      ansible.builtin.command:
        argv: [systemctl, try-restart, "{{ witnessd_service }}"]
      changed_when: true

    - name: Check that the node is back
      ansible.builtin.include_tasks: quorum.yaml
      when: witnessd_service == 'witnessd'
  rescue:
    # A valid file can still name a port that is taken, and a primary without its agent stops accepting writes.
    - name: Restore the configuration
      ansible.builtin.copy:
        content: "{{ witnessd_config.content | b64decode }}"
        dest: /etc/witnessd/{{ witnessd_service }}.yaml
      register: witnessd_restored

    - name: Restart the service with it
      ansible.builtin.systemd:
        name: "{{ witnessd_service }}"
        state: restarted
      when: witnessd_restored is changed

    - name: Report the failure
      ansible.builtin.fail:
        msg: "{{ witnessd_service }} keeps its previous configuration, because of the error above"
