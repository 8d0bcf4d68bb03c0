//! Checks whether a backup is current, from the tree that was saved with it and encoded questions.

use kvorum_merkle::{Comparison, Direction, Message, Part, Secret, Step, Tree, answer};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let secret = Secret::siphash24(b"not really rand.");
    let item = |path: &str, text: &str| secret.item(secret.key(path.as_bytes()), text.as_bytes());
    let mut live = Tree::new(4);
    (0..500).for_each(|page| live.insert(item(&format!("page-{page}"), "draft")));
    std::fs::write("backup.tree", live.to_bytes(&secret))?;
    let backup = Tree::from_bytes(&std::fs::read("backup.tree")?, &secret)?;

    for (old, new) in [("draft", "final"), ("final", "draft")] {
        live.remove(item("page-7", old));
        live.insert(item("page-7", new));
        let mut comparison = Comparison::new(Direction::Pull, [(0, Part::WHOLE)]);
        let mut salt = 1;
        while let Some(step) = comparison.next(|_| Some(&live), 100, salt) {
            if let Step::Ask(questions) = step {
                let request = Message::Questions { salt, questions }.to_bytes();
                let Message::Questions { salt, questions } = Message::from_bytes(&request, 100)?
                else {
                    return Err("the request has no questions".into());
                };
                comparison.answered(&answer(&questions, salt, |_| Some(&backup)), |_| Some(&live));
            } else if let Step::Pull(_, part) = step {
                println!("a part differs, with page-7: {}", part.contains(secret.key(b"page-7")));
            }
            salt += 1;
        }
        println!("page-7 is {new}; the backup is current: {}", comparison.is_same());
    }
    Ok(())
}
