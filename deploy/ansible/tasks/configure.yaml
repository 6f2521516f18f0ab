---
# Sets witnessd_keys in the configuration of witnessd_service, and restarts it if that is a change. The previous file
# stays until the restart is over, so that the next run completes an interrupted one.
- name: Read the configuration
  ansible.builtin.slurp:
    src: /etc/witnessd/{{ witnessd_service }}.yaml
  register: witnessd_config
  no_log: true

- name: Look for an interrupted change
  ansible.builtin.stat:
    path: /etc/witnessd/{{ witnessd_service }}.yaml.before-restart
  register: witnessd_interrupted

- name: Change the configuration
  vars:
    witnessd_path: /etc/witnessd/{{ witnessd_service }}.yaml
    witnessd_text: "{{ witnessd_config.content | b64decode | witnessd_set_keys(witnessd_keys) }}"
  when: witnessd_interrupted.stat.exists or witnessd_text != witnessd_config.content | b64decode
  block:
    # A failure here must not reach the rescue, whose restart could cost the quorum.
    - name: Check that the witness can spare this node
      ansible.builtin.include_tasks: quorum.yaml
      when: witnessd_service == 'witnessd'

    - name: Keep the previous configuration
      ansible.builtin.copy:
        src: "{{ witnessd_path }}"
        dest: "{{ witnessd_path }}.before-restart"
        remote_src: true
        force: false
        mode: "0600"

    - name: Try the new configuration
      block:
        - name: Write the configuration
          ansible.builtin.copy:
            content: "{{ witnessd_text }}"
            dest: "{{ witnessd_path }}"
            validate: "{{ witnessd_service }} config check --config %s"

        - name: Flush it to disk
          ansible.builtin.command:
            argv: [sync, "{{ witnessd_path }}", /etc/witnessd]
          changed_when: false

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
            src: "{{ witnessd_path }}.before-restart"
            dest: "{{ witnessd_path }}"
            remote_src: true
          register: witnessd_restored

        - name: Restart the service with it
          ansible.builtin.systemd:
            name: "{{ witnessd_service }}"
            state: restarted
          when: witnessd_restored is changed

        - name: Report the failure
          ansible.builtin.fail:
            msg: "{{ witnessd_service }} keeps its previous configuration, because of the error above"
      always:
        - name: Remove the previous configuration
          ansible.builtin.file:
            path: "{{ witnessd_path }}.before-restart"
            state: absent
